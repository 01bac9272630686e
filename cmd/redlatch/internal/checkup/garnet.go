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
	type span struct{ start, end int64 }
	run := func() *span {
		times, _ := c.Eval(ctx, busyText, []string{"redlatch-doctor"}).Int64Slice()
		if len(times) != 2 {
			return nil
		}
		return &span{start: times[0], end: times[1]}
	}
	var a, b *span
	var wg sync.WaitGroup
	wg.Go(func() { a = run() })
	wg.Go(func() { b = run() })
	wg.Wait()
	return a != nil && b != nil && a.start < b.end && b.start < a.end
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
