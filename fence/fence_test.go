package fence_test

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/fence"
	"github.com/redlatch/redlatch/memstore"
)

// successiveTokens returns the tokens of two successive holders of one lock.
func successiveTokens(t *testing.T) (early, late fence.Token) {
	t.Helper()
	l, err := redlatch.New(memstore.New(), redlatch.Config{})
	if err != nil {
		t.Fatal(err)
	}
	acquire := func() fence.Token {
		held, err := l.TryLock(t.Context(), "x", redlatch.Options{})
		if err != nil {
			t.Fatal(err)
		}
		token := fence.Of(held)
		if other := fence.Of(struct{ fence.Hold }{held}); other != token { // without Held.Digest
			t.Errorf("the same hold has tokens %v and %v", token, other)
		}
		if strings.Contains(held.Token(), token.Holder) {
			t.Errorf("%v reveals the hold's secret token", token)
		}
		if err := held.Unlock(); err != nil {
			t.Fatal(err)
		}
		return token
	}
	return acquire(), acquire()
}

func TestStaleWriterIsRejected(t *testing.T) {
	early, late := successiveTokens(t)
	var r fence.Register
	wrote := 0
	write := func(token fence.Token) error { return r.Write("a", token, func() error { wrote++; return nil }) }
	for _, token := range []fence.Token{early, early, late, late} {
		if err := write(token); err != nil {
			t.Errorf("%v was rejected: %v", token, err)
		}
	}
	err := write(early)
	var stale *fence.StaleError
	if !errors.Is(err, fence.ErrStale) || !errors.As(err, &stale) || stale.Got != early || stale.Last != late {
		t.Errorf("stale write: %v, want a StaleError with both tokens", err)
	}
	if wrote != 4 {
		t.Errorf("%d writes were applied, want 4", wrote)
	}
	if err := r.Write("b", early, func() error { return nil }); err != nil {
		t.Errorf("another resource: %v", err)
	}
}

func TestDuplicateFenceIsRejected(t *testing.T) {
	one := fence.Token{Fence: 7, Holder: "0123456789abcdef"}
	other := fence.Token{Fence: 7, Holder: "fedcba9876543210"}
	if err := one.Admits(other); !errors.Is(err, fence.ErrStale) || !strings.Contains(err.Error(), "same fence, 7") {
		t.Errorf("Admits = %v, want an error about the duplicate fence", err)
	}
}

// A zero fence is rejected even for a resource that was never written.
func TestZeroFenceIsRejected(t *testing.T) {
	var r fence.Register
	for _, token := range []fence.Token{{}, {Holder: "0123456789abcdef"}} {
		err := r.Write("a", token, func() error { t.Error("write was called"); return nil })
		if !errors.Is(err, fence.ErrStale) || !strings.Contains(err.Error(), "no fence") {
			t.Errorf("Write with %v: %v, want an error about the missing fence", token, err)
		}
		if err := fence.GuardTx(t.Context(), nil, "a", token); !errors.Is(err, fence.ErrStale) {
			t.Errorf("GuardTx = %v, want ErrStale", err)
		}
	}
}

func TestFailedWriteRecordsToken(t *testing.T) {
	early, late := successiveTokens(t)
	var r fence.Register
	broken := errors.New("broken")
	if err := r.Write("a", late, func() error { return broken }); !errors.Is(err, broken) {
		t.Errorf("got %v", err)
	}
	func() {
		defer func() { _ = recover() }()
		_ = r.Write("b", late, func() error { panic("broken") })
	}()
	for _, resource := range []string{"a", "b"} {
		if err := r.Write(resource, early, func() error { return nil }); !errors.Is(err, fence.ErrStale) {
			t.Errorf("%s: stale write: %v, want ErrStale", resource, err)
		}
	}
}

// Writes to one resource exclude each other but do not block other resources.
func TestWritesAreSerializedPerResource(t *testing.T) {
	token, _ := successiveTokens(t)
	var r fence.Register
	var inside, peak atomic.Int64
	var work sync.WaitGroup
	for range 8 {
		work.Go(func() {
			for range 200 {
				_ = r.Write("a", token, func() error {
					peak.Store(max(peak.Load(), inside.Add(1)))
					runtime.Gosched()
					inside.Add(-1)
					return nil
				})
			}
		})
	}
	work.Wait()
	if n := peak.Load(); n != 1 {
		t.Errorf("%d concurrent writes, want 1", n)
	}
	err := r.Write("a", token, func() error { return r.Write("b", token, func() error { return nil }) })
	if err != nil {
		t.Error(err)
	}
}

func TestTokenEncoding(t *testing.T) {
	early, _ := successiveTokens(t)
	for _, token := range []fence.Token{early, {}, {Fence: 1<<64 - 1, Holder: "00000000000000ff"}} {
		if got, err := fence.Parse(token.String()); got != token || err != nil {
			t.Errorf("Parse(%v) = %v, %v", token, got, err)
		}
	}
	for _, text := range []string{
		"", ".", "0", "1", "1.", "0.0123456789abcdef", "01.0123456789abcdef", "+1.0123456789abcdef", "-1.0123456789abcdef", "1.0123456789ABCDEF",
		"1.0123456789abcde", "1.0123456789abcdef0", "1.0123456789abcdeg", " 1.0123456789abcdef", "1.0123456789abcdef.",
		"18446744073709551616.0123456789abcdef", strings.Repeat("9", 5000),
	} {
		got, err := fence.Parse(text)
		if err == nil || got != (fence.Token{}) {
			t.Errorf("Parse(%.70q) = %v, want an error", text, got)
		} else if !strings.Contains(err.Error(), "42.0123456789abcdef") || len(err.Error()) > 300 {
			t.Errorf("Parse(%.70q): %v, want a short error with an example", text, err)
		}
	}
}

func FuzzParse(f *testing.F) {
	f.Add("42.0123456789abcdef")
	f.Fuzz(func(t *testing.T, text string) {
		if token, err := fence.Parse(text); err == nil && token.String() != text {
			t.Errorf("Parse(%q) = %v, which does not round-trip", text, token)
		}
	})
}

func TestHandlerChecksTokens(t *testing.T) {
	early, late := successiveTokens(t)
	var r fence.Register
	wrote := 0
	server := httptest.NewServer(fence.Handler(&r, func(req *http.Request) string { return req.URL.Path },
		http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
			if req.Method == http.MethodPut {
				wrote++
			}
			w.WriteHeader(http.StatusNoContent)
		})))
	defer server.Close()
	for _, tt := range []struct {
		name, method, path string
		fences             []string
		want               int
	}{
		{"the first holder", "PUT", "/a", []string{early.String()}, 204},
		{"the next holder", "PUT", "/a", []string{late.String()}, 204},
		{"the stale holder", "PUT", "/a", []string{early.String()}, 412},
		{"the stale holder on another resource", "PUT", "/b", []string{early.String()}, 204},
		{"without a lock", "PUT", "/a", nil, 428},
		{"a malformed token", "DELETE", "/a", []string{"17"}, 400},
		{"the zero token", "PUT", "/c", []string{"0."}, 400},
		{"two tokens", "PUT", "/a", []string{late.String(), late.String()}, 400},
		{"a reader", "GET", "/a", nil, 204},
	} {
		req, err := http.NewRequestWithContext(t.Context(), tt.method, server.URL+tt.path, http.NoBody)
		if err != nil {
			t.Fatal(err)
		}
		req.Header[fence.Header] = tt.fences
		res, err := http.DefaultClient.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		_ = res.Body.Close()
		if res.StatusCode != tt.want {
			t.Errorf("%s: %d, want %d", tt.name, res.StatusCode, tt.want)
		}
	}
	if wrote != 3 {
		t.Errorf("%d writes were applied, want 3", wrote)
	}
}
