//go:build unix

package e2e

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
)

// The memory store excludes only within one process.
func TestMem(t *testing.T) {
	t.Parallel()
	wantContains(t, start(t, "mem:", "run", "x", "--", "true").want(0).err.String(), "only within this process")
	for _, verb := range []string{"is-held", "who", "ls", "acquire", "wait", "keys"} {
		wantContains(t, start(t, "mem:", verb, "x").want(codeUsage).err.String(), "the memory of one process")
	}
}

// First use requires no server or setup.
func TestNothingIsConfigured(t *testing.T) {
	t.Parallel()
	run := func(env []string, args ...string) *proc { return startEnv(t, environ(env...), args...) }
	runtime := t.TempDir()
	env := []string{"XDG_RUNTIME_DIR=" + runtime, "TMPDIR=" + t.TempDir()}
	name := "hello-" + strconv.Itoa(os.Getpid()) // root's lock directory is shared by the whole machine
	p := run(env, "run", name, "--", "echo", "hi").want(0)
	if p.out.String() != "hi\n" {
		t.Errorf("stdout is %q", p.out.String())
	}
	wantContains(t, p.err.String(), "redlatch: no store configured - using local files in ", "; locks apply to this user on THIS HOST only (use --store or REDLATCH_URL, or redlatch config init)\n")
	if strings.Count(p.err.String(), "\n") != 1 {
		t.Errorf("unexpected additional output on stderr: %q", p.err.String())
	}
	holder := run(env, "run", name, "--", "sh", "-c", "echo started; exec sleep 100")
	holder.waitFor(&holder.out, "started")
	run(env, "run", name, "--", "true").want(codeHeld)
	// The same job from another session.
	run([]string{"XDG_RUNTIME_DIR=" + t.TempDir(), "TMPDIR=" + t.TempDir()}, "run", name, "--", "true").want(codeHeld)
	run(nil, "run", name, "--", "true").want(codeHeld)
	run(env, "is-held", name).want(0)

	if p := run(env, "run", "-q", name+"-quiet", "--", "true").want(0); p.err.String() != "" {
		t.Errorf("with -q: output = %q", p.err.String())
	}

	p = run(append(env, "REDIS_URL=redis://127.0.0.1:1"), "ls").want(0)
	wantContains(t, p.err.String(), "hint: REDIS_URL is set; use --store env:REDIS_URL")
	if p := run(env, "--store", "file:"+filepath.Join(runtime, "mine"), "ls").want(0); strings.Contains(p.err.String(), "no store configured") {
		t.Errorf("unexpected warning for an explicit file store: %q", p.err.String())
	}
}
