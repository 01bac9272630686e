//go:build unix

package e2e

import "testing"

// Without the namespace, a suggested command would act on another lock of the same name.
func TestSuggestedCommandsIncludeTheNamespace(t *testing.T) {
	t.Parallel()
	env := environ(urlVariable + "=file:" + t.TempDir())
	wantHint := func(hint string, args ...string) {
		t.Helper()
		p := startEnv(t, env, append([]string{"--namespace", "prod"}, args...)...)
		p.code()
		wantContains(t, p.out.String()+p.err.String(), hint)
	}
	wantHint("redlatch pause --namespace prod job --for", "pause", "job")
	wantHint("redlatch resume --namespace prod job", "pause", "--for", "1h", "--owner", "ann", "job")
	wantHint("redlatch resume --namespace prod job", "run", "job", "true")
	wantHint("redlatch resume --namespace prod job", "who", "job")
	wantHint("redlatch resume --namespace prod job", "resume", "--owner", "bob", "job")

	wantHint("redlatch hold --namespace prod db/main --for", "break", "--take", "--for", "1h", "--reason", "stuck", "--yes", "db/main")
	wantHint("redlatch hold --namespace prod --end db/main", "hold", "--for", "1h", "db/main")
	wantHint("redlatch who --namespace prod db/main", "run", "-n", "db/main", "true")

	// The reader of cron's mail does not have the job's environment.
	p := startEnv(t, append(env, "REDLATCH_NAMESPACE=prod"), "run", "job", "true")
	p.code()
	wantContains(t, p.err.String(), "redlatch resume --namespace prod job")
}
