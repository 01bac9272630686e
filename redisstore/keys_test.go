//go:build unix

package redisstore

import (
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/lease"
)

var oddNames = []string{
	"a", "orders/42", "{}", "a{}b", "{a", "a}b", "}{", "{}{a}", "{{a}}", "{a}{b}", "{a}", "}x{y}", "a{b}c", "{}}", "{{}", "é{ü}", "1}2",
}

var templates = []string{
	"lock:{name}", "{name}", "{app}:{name}", "a}b:{name}", "app/é {name}", "{}:{name}", "lock{{name}",
	"{name}:lock", "app:{name}:lock", "app:{{name}}:lock", "{{name}}", "{name}{1}", "}{name}{", "a{{name}", "{{name}{1}", "aa{name}a",
}

func template(t testing.TB, text string) keyspace {
	t.Helper()
	k, err := keyspaceOf(Options{KeyTemplate: text})
	if err != nil {
		t.Fatal(err)
	}
	return k
}

// checkKeys checks with a real server that all of a name's keys share a slot.
func checkKeys(t *testing.T, conn *servertest.Conn, k keyspace, name string) {
	t.Helper()
	keys := k.keys(name, "k3Jw0000000000000000x9")
	want := -1
	for _, key := range keys {
		reply, err := conn.Do("CLUSTER", "KEYSLOT", key)
		if err != nil {
			t.Fatal(err)
		}
		got := int(reply.(int64))
		if want < 0 {
			want = got
		}
		if got != want || got != int(slot(key)) {
			t.Errorf("name %q in %+v: %q has slot %d, the lock key %d, computed %d", name, k, key, got, want, slot(key))
		}
		if !strings.HasPrefix(key, k.head()) {
			t.Errorf("%q lacks the ACL prefix %q", key, k.head())
		}
	}
	if back, ok := k.name(keys[0]); !ok || back != name {
		t.Errorf("the name of %q is %q, want %q", keys[0], back, name)
	}
	for _, key := range keys[1:] {
		if rest, _ := k.name(key); lease.CheckName(rest) == nil {
			t.Errorf("%q could be the lock key of a name", key)
		}
	}
}

// braces are names with braces in different positions.
func braces(n int) []string {
	random := rand.New(rand.NewPCG(1, 2))
	names := make(map[string]bool)
	for len(names) < n {
		name := make([]byte, 1+random.IntN(8))
		for i := range name {
			name[i] = "{}{}ab"[random.IntN(6)]
		}
		names[string(name)] = true
	}
	return slices.Collect(maps.Keys(names))
}

func slotServer(t testing.TB) *servertest.Conn {
	t.Helper()
	server := servertest.Redis(t, servertest.RedisConfig{Args: []string{"--cluster-enabled", "yes"}})
	conn, err := servertest.Dial(server.Socket())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	return conn
}

func TestAllKeysOfANameShareItsSlot(t *testing.T) {
	t.Parallel()
	conn := slotServer(t)
	seen := make(map[string]string)
	for _, text := range templates {
		k := template(t, text)
		for _, name := range append(braces(60), oddNames...) {
			checkKeys(t, conn, k, name)
			for _, key := range k.keys(name, "x")[1:] {
				if whose, ok := seen[key]; ok && whose != k.lock(name) {
					t.Errorf("%q belongs to %q and %q", key, whose, k.lock(name))
				}
				seen[key] = k.lock(name)
			}
		}
	}
}

func FuzzKeys(f *testing.F) {
	conn := slotServer(f)
	for _, text := range templates {
		for _, name := range oddNames {
			f.Add(text, name, "lock:{a}")
		}
	}
	f.Add("{name}", "lock:a", "{lock:a}")
	f.Add("lock:{name}", "a", "{lock:a}")
	f.Fuzz(func(t *testing.T, text, name, other string) {
		k, err := keyspaceOf(Options{KeyTemplate: text})
		if err != nil || text == "" || lease.CheckName(name) != nil || len(text) > 100 {
			return
		}
		checkKeys(t, conn, k, name)
		if lease.CheckName(other) != nil || other == name {
			return
		}
		theirs := make(map[string]bool)
		for _, key := range k.keys(other, "x") {
			theirs[key] = true
		}
		for _, key := range k.keys(name, "x") {
			if theirs[key] {
				t.Errorf("%q belongs to %q and %q", key, name, other)
			}
		}
	})
}

func TestUnrelatedKeyHasNoName(t *testing.T) {
	t.Parallel()
	k := template(t, "app:{name}:app:")
	for key, want := range map[string]string{"app:a:app:": "a", "app:a": "", "a:app:": "", "app:": "", "": "", "lock:a": ""} {
		if name, ok := k.name(key); ok != (want != "") || ok && name != want {
			t.Errorf("%q is the key of %q, %v; want %q", key, name, ok, want)
		}
	}
}

func TestInvalidKeyOptionsAreRejected(t *testing.T) {
	t.Parallel()
	for _, o := range []Options{
		{Prefix: "a\x01"}, {Prefix: "\n"},
		{Prefix: "a", NoPrefix: true},
		{KeyTemplate: "{name}", NoPrefix: true},
		{KeyTemplate: "{name}", Prefix: "a"},
		{KeyTemplate: "nightly"},       // all names would have one key
		{KeyTemplate: "{Name}"},        // likewise
		{KeyTemplate: "{name}:{name}"}, // ambiguous
		{KeyTemplate: "{name}\x7f"},
	} {
		if _, err := keyspaceOf(o); err == nil {
			t.Errorf("%+v is accepted", o)
		}
	}
}
