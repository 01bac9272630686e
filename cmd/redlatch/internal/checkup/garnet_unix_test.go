//go:build unix

package checkup

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch/internal/testing/servertest"
)

// concurrentScripts is a server on which every script runs during the same interval.
type concurrentScripts struct{ redis.Scripter }

func (concurrentScripts) Eval(context.Context, string, []string, ...any) *redis.Cmd {
	return redis.NewCmdResult([]any{int64(100), int64(150)}, nil)
}

func TestGarnetNeedsTransactionMode(t *testing.T) {
	serial := redis.NewClient(&redis.Options{Addr: servertest.Redis(t, servertest.RedisConfig{}).Addr(), ReadTimeout: servertest.Patience})
	defer serial.Close()
	if span, err := serial.Eval(t.Context(), busyText, []string{"key"}).Int64Slice(); err != nil || len(span) != 2 {
		t.Fatalf("the script returned %v, %v", span, err)
	}
	for name, tt := range map[string]struct {
		server  redis.Scripter
		scripts error
		want    Result
	}{
		"atomic":     {serial, nil, Unknown},
		"concurrent": {concurrentScripts{}, nil, Fail},
		"disabled":   {serial, errors.New("ERR This instance has Lua scripting support disabled"), Fail},
	} {
		f := healthy()
		f.setInfo("garnet_version", "1.1.10")
		f.Scripts, f.ScriptsOverlap = tt.scripts, scriptsOverlap(t.Context(), tt.server)
		if got := checkScripts(f); got.Result != tt.want || !strings.Contains(got.Fix, "--lua-transaction-mode") {
			t.Errorf("%s: %+v, want %s", name, got, tt.want)
		}
		f.Requirements.Plain = true
		if got := checkScripts(f); got.Result != OK {
			t.Errorf("%s, in plain mode: %+v", name, got)
		}
	}
}
