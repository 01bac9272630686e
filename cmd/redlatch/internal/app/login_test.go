package app

import (
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/redlatch/redlatch/cmd/redlatch/internal/console"
	"github.com/redlatch/redlatch/internal/storeurl"
)

// Every suggested command resolves the URL again, and each probe of a hung store takes a timeout.
func TestLoginIsProbedOnce(t *testing.T) {
	notADirectory := filepath.Join(t.TempDir(), "locks")
	if err := os.WriteFile(notADirectory, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	a := &App{Console: console.New(io.Discard, io.Discard)}
	if !a.replacesLogin("file:"+notADirectory, storeurl.URL{}) {
		t.Fatal("a store that cannot be opened is not denied")
	}
	if err := os.Remove(notADirectory); err != nil {
		t.Fatal(err)
	}
	if !a.replacesLogin("file:"+notADirectory, storeurl.URL{}) {
		t.Error("the store was probed again")
	}
}

func TestReadersLoginIsUsedOnlyForTheSameStore(t *testing.T) {
	t.Setenv("PW", "secret")
	const ops = "redis://ops:pw@h"
	denied := func(string, storeurl.URL) bool { return true }
	for _, c := range []struct {
		url, own string
		usesOwn  bool
	}{
		{"redis://job@h", ops, true},
		{"redis://h", ops, true},
		{"redis://job@h", "redis://:pw@h", true},
		{"redis://job@h?prefix=a", "redis://ops@h?password_env=PW&prefix=a", true},
		{"redis://job@h?password_file=/no/such/file", ops, true},
		{"redis://job@h?password_env=NO_SUCH_VARIABLE", ops, true},
		{"mysql://job@h/shop", "mysql://ops:pw@h/shop", false},
		{"etcd://job@a,b", "etcd://ops:pw@a,b", true},
		{"redis://job:pw@h", ops, false},
		{"redis://job@h?password_env=PW", ops, false},
		{"redis://job@h", "redis://ops@h", false},
		{"redis://job@h", "", false},
		{"redis://job@other", ops, false},
		{"redis://job@h:1", ops, false},
		{"redis://job@h/1", ops, false},
		{"redis://job@h?prefix=a", ops, false},
		{"rediss://job@h", ops, false},
		{"zk://h/locks", "zk://ops:pw@h/locks", false},
		{"postgres://job@h/shop", "postgres://ops:pw@h/shop", false},
	} {
		want := c.url
		if c.usesOwn {
			want = c.own
		}
		if got := withReadersLogin(c.url, denied, c.own); got != want {
			t.Errorf("withReadersLogin(%q, %q) = %q, want %q", c.url, c.own, got, want)
		}
	}
	const job = "redis://job:pw@h"
	if got := withReadersLogin("redis://job@h", denied, ops, job); got != job {
		t.Errorf("got %q, want the URL with the same user", got)
	}
}
