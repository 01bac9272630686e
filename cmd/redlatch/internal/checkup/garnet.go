package checkup

import (
	"context"
	_ "embed"
	"sync"

	"github.com/redis/go-redis/v9"
)

//go:embed busy.lua
var busyText string

// scriptsOverlap reports whether two scripts with the same key were seen to run at the same time.
// Garnet permits that without --lua-transaction-mode, a setting that it does not report.
func scriptsOverlap(ctx context.Context, c redis.Scripter) bool {
	var spans [2][]int64
	var wg sync.WaitGroup
	for i := range spans {
		wg.Go(func() { spans[i], _ = c.Eval(ctx, busyText, []string{"redlatch-doctor"}).Int64Slice() })
	}
	wg.Wait()
	a, b := spans[0], spans[1]
	return len(a) == 2 && len(b) == 2 && a[0] < b[1] && b[0] < a[1]
}

// checkGarnetScripts never reports OK, because scripts may also have run in turn by chance.
func checkGarnetScripts(f *Facts) Finding {
	const fix = "start the server with --lua --lua-transaction-mode, or add ?plain=true to the URL"
	switch {
	case f.Scripts != nil:
		return fail(fix, "the server rejects scripts: %v", f.Scripts)
	case f.ScriptsOverlap:
		return fail(fix, "two scripts with the same key ran at the same time: a lock can have two holders")
	}
	return unknown(fix, "scripts work, but Garnet does not report whether they are atomic: check that it runs with --lua-transaction-mode")
}
