//go:build unix

package e2e

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/stores"
)

// goStep is the name under which the test executable acts as a step that is written in Go.
const goStep = "go-step"

// runGoStep fails unless the store in REDLATCH_URL shows the enclosing run's lock.
func runGoStep() error {
	store, err := stores.Open(context.Background(), "env:"+urlVariable, stores.Options{})
	if err != nil {
		return err
	}
	defer store.Close()
	q, err := store.Inspect(context.Background(), os.Getenv("REDLATCH_LOCK"))
	if err == nil && len(q.Holders()) != 1 {
		return fmt.Errorf("the lock has %d holders, want 1", len(q.Holders()))
	}
	return err
}

func TestStepsUseTheJobsStore(t *testing.T) {
	t.Parallel()
	const password = "pass-Word9"
	addr := servertest.Redis(t, servertest.RedisConfig{Password: password}).Addr()
	url, template := "redis://:"+password+"@"+addr, "--key-template=app:{name}"
	setting := fmt.Sprintf("store = %q\n", url)
	program := filepath.Join(t.TempDir(), goStep)
	if err := os.Symlink(binary, program); err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		env, args []string
		holders   string // the variables that contain the password; a Go step needs one
	}{
		"variable":                          {environ(urlVariable + "=" + url), nil, urlVariable},
		"variable and template":             {environ(urlVariable + "=" + url), []string{template}, urlVariable},
		"variable and flag":                 {environ(urlVariable + "=" + url), []string{"--store", url}, urlVariable},
		"variable named by flag":            {environ(urlVariable + "=" + url), []string{"--store", "env:" + urlVariable}, urlVariable},
		"password_env":                      {environ("PW=" + password), []string{"--store", "redis://" + addr + "?password_env=PW"}, "PW"},
		"reference":                         {environ("DB="+url, urlVariable+"=mem:"), []string{"--store", "env:DB"}, "DB"},
		"reference and template":            {environ("DB=" + url), []string{"--store", "env:DB", template}, "DB"},
		"inherited reference and template":  {environ("DB="+url, urlVariable+"=env:DB"), []string{template}, "DB"},
		"template replaces prefix":          {environ("DB=" + url + "?prefix=p:"), []string{"--store", "env:DB", template}, "DB"},
		"reference and configured template": {configured(t, "store = \"env:DB\"\nkey_template = \"a b&c/{name}\"", "DB="+url), nil, "DB"},
		"configured reference":              {configured(t, `store = "env:DB"`, "DB="+url), nil, "DB"},
		"configured":                        {configured(t, setting), nil, ""},
		"configured template":               {configured(t, setting), []string{template}, ""},
		"named file":                        {environ(), []string{"--config", fileWith(t, setting)}, ""},
		"profile":                           {configured(t, "store = \"mem:\"\n[profile.p]\n"+setting), []string{"--profile", "p"}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			script := `"$0" is-held "$2" && env`
			if c.holders != "" {
				script += ` && "$1"`
			}
			// The script is a step of a step.
			steps := []string{"run", name, "--", binary, "run", name + "/step", "--", "sh", "-c", script, binary, program, name}
			out := startEnv(t, c.env, slices.Concat(c.args, steps)...).want(0).out.String()
			var holders []string
			for _, m := range regexp.MustCompile(`(?m)^(\w+)=.*`+password).FindAllStringSubmatch(out, -1) {
				holders = append(holders, m[1])
			}
			if slices.Sort(holders); strings.Join(holders, " ") != c.holders {
				t.Errorf("the password is in %q, want %q", holders, c.holders)
			}
		})
	}

	// Without the password, a step fails instead of locking elsewhere.
	for _, env := range [][]string{environ(), configured(t, `store = "mem:"`)} {
		p := startEnv(t, env, "--store", url, "run", "x", "--", binary, "is-held", "x").want(codeDenied)
		wantContains(t, p.err.String(), "NOAUTH", "the enclosing run")
	}
}

func TestCommandEnvironment(t *testing.T) {
	t.Parallel()
	server := servertest.Redis(t, servertest.RedisConfig{Password: "pass-Word9"})
	url := "redis://" + server.Addr() + "?password_env=MY_PW"
	env := environ("MY_PW=pass-Word9", "MY_URL="+url, urlVariable+"=redis://u:pass-Word9@other", "KEPT=1", "REDLATCH_LOCK=old")
	got := "\n" + startEnv(t, env, "--store", "env:MY_URL", "run", "--owner", "me", "--ttl", "40s", "a/b", "--", "env").want(0).out.String()
	wantContains(t, got, "\nKEPT=1\n", "\nREDLATCH_HELD=1\n", "\nREDLATCH_LOCK=a/b\n", "\nREDLATCH_FENCE=", "\nREDLATCH_OWNER=me\n", "\nREDLATCH_TTL_MS=40000\n", "\nREDLATCH_LEASE=")
	wantContains(t, got, "\n"+urlVariable+"="+url+"\n")
	if strings.Contains(got, "@other") || strings.Contains(got, "REDLATCH_LOCK=old") {
		t.Errorf("the command sees a replaced variable: %q", got)
	}

	got = startEnv(t, env, "--store", "env:MY_URL", "run", "--no-env", "a/b", "--", "env").want(0).out.String()
	wantContains(t, got, "REDLATCH_LOCK=old", urlVariable+"=redis://u@other") // without the URL, a step would lock only on this host
	for _, hidden := range []string{"REDLATCH_HELD", "MY_URL", "pass-Word9"} {
		if strings.Contains(got, hidden) {
			t.Errorf("with --no-env the command sees %s: %q", hidden, got)
		}
	}
}
