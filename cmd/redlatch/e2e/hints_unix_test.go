//go:build unix

package e2e

import (
	"testing"

	"github.com/redlatch/redlatch/cmd/redlatch/internal/view"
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
