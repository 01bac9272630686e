//go:build unix

// Package scripts tests the scripts in .ci that change a contributor's machine.
package scripts

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// conflictingAptGet stands in for an apt-get that must remove MySQL to install anything.
const conflictingAptGet = `
[ "$1" = install ] || exit 0
echo 'The following packages will be REMOVED:'
echo '  mysql-client-8.0 mysql-server-8.0'
echo 'The following NEW packages will be installed:'
echo '  mariadb-server'
case " $* " in
*' --no-remove '*)
  echo 'E: Packages need to be removed but remove is disabled.' >&2
  exit 100
  ;;
esac
: >"$MACHINE/removed"
: >"$MACHINE/installed"`

// A depsResult is the outcome of one run of .ci/deps.
type depsResult struct {
	output             string
	err                error
	installed, removed bool
}

// runDeps runs .ci/deps without a C compiler, so that it calls aptGet. Every program with which the
// script changes the machine is replaced.
func runDeps(t *testing.T, aptGet, runnerEnvironment string) depsResult {
	t.Helper()
	machine := t.TempDir()
	programs := map[string]string{
		"apt-get":   aptGet,
		"sudo":      `exec "$@"`,
		"tee":       "cat >/dev/null",
		"chmod":     "",
		"rm":        "",
		"systemctl": "",
		"unshare":   "",
	}
	for name, body := range programs {
		if err := os.WriteFile(filepath.Join(machine, name), []byte("#!/bin/sh\n"+body+"\n"), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	cmd := exec.Command("../../.ci/deps")
	cmd.Env = append(os.Environ(),
		"PATH="+machine+":"+os.Getenv("PATH"),
		"MACHINE="+machine,
		"CC=missing-compiler",
		"RUNNER_ENVIRONMENT="+runnerEnvironment,
	)
	output, err := cmd.CombinedOutput()
	exists := func(name string) bool {
		_, err := os.Stat(filepath.Join(machine, name))
		return err == nil
	}
	return depsResult{output: string(output), err: err, installed: exists("installed"), removed: exists("removed")}
}

func TestDepsRemovesNoPackageAndSaysWhatToDo(t *testing.T) {
	for name, runnerEnvironment := range map[string]string{"workstation": "", "self-hosted runner": "self-hosted"} {
		t.Run(name, func(t *testing.T) {
			r := runDeps(t, conflictingAptGet, runnerEnvironment)
			if r.removed || r.err == nil {
				t.Fatalf("removed = %v, error = %v; want no removal and a failure:\n%s", r.removed, r.err, r.output)
			}
			_, message, _ := strings.Cut(r.output, "deps: the tests need")
			for _, want := range []string{
				"missing-compiler",
				"would remove mysql-client-8.0 mysql-server-8.0:",
				"in PATH",
				"container",
				"sudo apt-get install --no-install-recommends",
				"make test-unit",
			} {
				if !strings.Contains(message, want) {
					t.Errorf("the message lacks %q:\n%s", want, r.output)
				}
			}
		})
	}
}

func TestDepsReplacesPackagesOnHostedRunner(t *testing.T) {
	if r := runDeps(t, conflictingAptGet, "github-hosted"); r.err != nil || !r.installed {
		t.Errorf("installed = %v, error = %v; want an installation:\n%s", r.installed, r.err, r.output)
	}
}

func TestDepsUpdatesOutdatedPackageLists(t *testing.T) {
	const aptGet = `
case $1 in
update) : >"$MACHINE/updated" ;;
install) [ -e "$MACHINE/updated" ] && : >"$MACHINE/installed" ;;
esac`
	if r := runDeps(t, aptGet, ""); r.err != nil || !r.installed {
		t.Errorf("installed = %v, error = %v; want an installation:\n%s", r.installed, r.err, r.output)
	}
}

func TestDepsShowsOtherErrorsOfAptGet(t *testing.T) {
	const problem = "E: Unable to locate package gcc"
	r := runDeps(t, `[ "$1" = update ] || { echo '`+problem+`' >&2; exit 100; }`, "")
	if r.err == nil || !strings.Contains(r.output, problem) || strings.Contains(r.output, "would remove") {
		t.Errorf("error = %v; want a failure that shows only %q:\n%s", r.err, problem, r.output)
	}
}
