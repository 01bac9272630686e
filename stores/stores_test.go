package stores_test

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/internal/localdir"
	"github.com/redlatch/redlatch/memstore"
	"github.com/redlatch/redlatch/stores"
)

func TestOpenRejectsInvalidURLs(t *testing.T) {
	for url, want := range map[string]string{
		"":                       "empty",
		"env:STORES_TEST_UNSET":  "STORES_TEST_UNSET",
		"env:redis://:Sw0rd@h":   "not its value",
		"redis://u:Sw0rd/x@h":    "percent-encode",
		"redis://u:Sw0rd@h":      "redisstore/redisurl",
		"redlock://a,b,c":        "redisstore/redisurl",
		"postgres://u:Sw0rd@h/d": "pgstore/pgurl",
		"u:Sw0rd@tcp(h)/d":       "mysqlstore/mysqlurl",
		"etcds://h":              "etcdstore/etcdurl",
		"zk://h":                 "zkstore/zkurl",
	} {
		_, err := stores.Open(t.Context(), url, stores.Options{})
		if !errors.Is(err, redlatch.ErrInvalid) || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "Sw0rd") {
			t.Errorf("Open(%q) = %v, want ErrInvalid with %q and no password", url, err, want)
		}
	}
}

func TestOpenReadsTheEnvironment(t *testing.T) {
	t.Setenv("STORES_TEST_URL", "'mem:'\r\n")
	store, err := stores.Open(t.Context(), "env:STORES_TEST_URL", stores.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	if _, ok := store.Store.(*memstore.Store); !ok || store.String() != "mem:" || store.TTL() != redlatch.DefaultTTL {
		t.Errorf("opened %T as %v with TTL %v", store.Store, store, store.TTL())
	}
}

func TestBareFileURLOpensTheDefaultDirectory(t *testing.T) {
	dir, err := localdir.Path()
	if err != nil {
		t.Fatal(err)
	}
	store, err := stores.Open(t.Context(), "file:", stores.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	if got, want := store.String(), "file:"+dir; got != want {
		t.Errorf("store = %q, want %q", got, want)
	}
}

func TestOpenWithCanceledContext(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := stores.Open(ctx, "mem:", stores.Options{}); !errors.Is(err, context.Canceled) {
		t.Errorf("Open = %v, want context.Canceled", err)
	}
}

func TestOpenReportsAFailedPasswordFunction(t *testing.T) {
	errExpired := errors.New("the credentials have expired")
	_, err := stores.Open(t.Context(), "mem:", stores.Options{Password: func() (string, error) { return "", errExpired }})
	if !errors.Is(err, errExpired) {
		t.Errorf("Open = %v, want the function's error", err)
	}
}
