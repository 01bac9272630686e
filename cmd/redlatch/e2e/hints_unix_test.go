//go:build unix

package e2e

import (
	"fmt"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/redlatch/redlatch/cmd/redlatch/internal/view"
	"github.com/redlatch/redlatch/internal/testing/servertest"
)

// Without the namespace, a suggested command would act on another lock of the same name.
func TestSuggestedCommandsIncludeTheNamespace(t *testing.T) {
	t.Parallel()
	store := "file:" + t.TempDir()
	env, scope := environ(urlVariable+"="+store), " --store "+view.Quote(store)+" --namespace prod "
	wantHint := func(hint string, args ...string) {
		t.Helper()
		p := startEnv(t, env, append([]string{"--namespace", "prod"}, args...)...)
		p.code()
		wantContains(t, p.out.String()+p.err.String(), hint)
	}
	wantHint("redlatch pause"+scope+"job --for", "pause", "job")
	wantHint("redlatch resume"+scope+"job", "pause", "--for", "1h", "--owner", "ann", "job")
	wantHint("redlatch resume"+scope+"job", "run", "job", "true")
	wantHint("redlatch resume"+scope+"job", "who", "job")
	wantHint("redlatch resume"+scope+"job", "resume", "--owner", "bob", "job")

	wantHint("redlatch hold"+scope+"db/main --for", "break", "--take", "--for", "1h", "--reason", "stuck", "--yes", "db/main")
	wantHint("redlatch hold"+scope+"db/main --end", "hold", "--for", "1h", "db/main")
	wantHint("redlatch who"+scope+"db/main", "run", "-n", "db/main", "true")

	// The reader of cron's mail does not have the job's environment.
	p := startEnv(t, append(env, "REDLATCH_NAMESPACE=prod"), "run", "job", "true")
	p.code()
	wantContains(t, p.err.String(), "redlatch resume"+scope+"job")
}

// pasteResume runs the resume command that p suggested, in a shell.
func pasteResume(t *testing.T, env []string, p *proc) *proc {
	t.Helper()
	match := regexp.MustCompile(`redlatch (resume .*) ends the pause`).FindStringSubmatch(p.err.String())
	if match == nil {
		t.Fatalf("no suggestion in %q", p.err.String())
	}
	shell := &proc{t: t, cmd: exec.Command("sh", "-c", `"$0" `+match[1], binary), ended: make(chan struct{})}
	shell.cmd.Env = env
	shell.run()
	return shell
}

func TestPastedSuggestionNeverActsOnAnotherStore(t *testing.T) {
	t.Parallel()
	const password = "Sw0rdfish"
	server := servertest.Redis(t, servertest.RedisConfig{})
	if _, err := server.Do("CONFIG", "SET", "requirepass", password); err != nil {
		t.Fatal(err)
	}
	guarded, open, other := "redis://default:"+password+"@"+server.Addr()+"?prefix=a:", redisURL(t), "file:"+t.TempDir()
	file := fileWith(t, fmt.Sprintf("[profile.staging]\nstore = %q\n", guarded))
	for name, c := range map[string]struct {
		flags, env []string
		readerEnv  []string // overrides a REDLATCH_URL that names the other store
		code       int
	}{
		"flag":                     {flags: []string{"--store", open, "--key-template", t.Name() + ":{name}"}},
		"variable":                 {env: []string{urlVariable + "=" + open}},
		"template variable":        {env: []string{urlVariable + "=" + shared.URL(), "REDLATCH_KEY_TEMPLATE=" + t.Name() + ":{name}"}},
		"unused template variable": {env: []string{urlVariable + "=" + open, "REDLATCH_KEY_TEMPLATE=unused:{name}"}},
		"profile":                  {flags: []string{"--config", file, "--profile", "staging"}},
		"profile variable":         {env: []string{"REDLATCH_CONFIG=" + file, "REDLATCH_PROFILE=staging"}},
		"reader has the password":  {env: []string{urlVariable + "=" + guarded}, readerEnv: []string{urlVariable + "=" + guarded}},
		"named variable":           {flags: []string{"--store", "env:LOCKS"}, env: []string{"LOCKS=" + guarded}, readerEnv: []string{"LOCKS=" + guarded}},
		"password in the variable": {env: []string{urlVariable + "=" + guarded}, code: codeDenied},
		"password in the flag":     {flags: []string{"--store", guarded}, code: codeDenied},
	} {
		t.Run(name, func(t *testing.T) {
			job, env := `-App\Jobs\it's $a `+name, environ(c.env...)
			pause := []string{"pause", "--for", "1h", "--owner", `CORP\ops`, "--", job}
			start(t, other, pause...).want(0)
			p := startEnv(t, env, slices.Concat(c.flags, pause)...).want(0)
			if strings.Contains(p.err.String(), password) {
				t.Errorf("the password is in %q", p.err.String())
			}
			pasteResume(t, append(environ(urlVariable+"="+other), c.readerEnv...), p).want(c.code)
			wantContains(t, start(t, other, "who", "--", job).want(0).out.String(), "paused")
			page := startEnv(t, env, slices.Concat(c.flags, []string{"who", "--", job})...).want(0).out.String()
			if resumed := !strings.Contains(page, "paused"); resumed != (c.code == 0) {
				t.Errorf("after exit code %d: %s", c.code, page)
			}
			start(t, other, "resume", "--", job).want(0)
		})
	}
}

func TestSuggestionOmitsURLThatMayContainASecret(t *testing.T) {
	t.Parallel()
	for _, store := range []string{"redis://Sw0rdfish@" + shared.Addr(), "redis://" + shared.Addr() + "?token=Sw0rdfish"} {
		wantContains(t, start(t, store, "pause", "x").want(codeUsage).err.String(), "redlatch pause --store URL x")
	}
	start(t, redisURL(t), "pause", "--store", "URL", "x", "--for", "1h").want(codeUsage)
}

func TestOperatorsCannotUseAnOverriddenProfile(t *testing.T) {
	t.Parallel()
	used := "file:" + t.TempDir()
	file := fileWith(t, fmt.Sprintf("store = %[1]q\n[profile.other]\nstore = %[1]q\n[profile.same]\nstore = %[2]q\n[profile.none]\n", "file:"+t.TempDir(), used))
	for args, want := range map[string]int{
		"other pause -q a --for 1h": codeConfig, "other who x": codeConfig, "other once --per day --status x": codeConfig,
		"other run x true": 0, "other once --per day y true": 0, "same who x": 0, "none who x": 0, "other who x --store " + used: 0,
	} {
		p := startEnv(t, environ(urlVariable+"="+used, "REDLATCH_CONFIG="+file), strings.Fields("--profile "+args)...).want(want)
		if want != 0 {
			wantContains(t, p.err.String(), "has another store", "unset the variable")
		}
	}
}
