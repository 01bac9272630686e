//go:build unix

package redisstore

import (
	"errors"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch/driver"
)

// Managed servers and proxies lack some commands.

func TestLocksWorkWithoutOptionalCommands(t *testing.T) {
	t.Parallel()
	server := serve(t, "--rename-command", "HELLO", "", "--rename-command", "WAIT", "", "--rename-command", "SELECT", "")
	exercise(t, newStore(t, server.Addr(), Options{}), newStore(t, server.Addr(), Options{}))
}

func TestLocksWorkWithRESP2(t *testing.T) {
	t.Parallel()
	server := serve(t)
	connect := func() *Store { return storeWith(t, &redis.Options{Addr: server.Addr(), Protocol: 2}, Options{}) }
	exercise(t, connect(), connect())
}

func TestReplicasAreRefusedWithoutWait(t *testing.T) {
	t.Parallel()
	s := newStore(t, serve(t, "--rename-command", "WAIT", "").Addr(), Options{Replicas: 1})
	_, err := s.Join(t.Context(), "n", claim(long))
	if f, ok := errors.AsType[*driver.Fault](err); !ok || f.Kind != driver.Refused || !strings.Contains(err.Error(), "unknown command 'wait'") {
		t.Errorf("Join = %v, want a refusal that names WAIT", err)
	}
}

func TestOtherDatabaseDoesNotFallBackWithoutSelect(t *testing.T) {
	t.Parallel()
	server := serve(t, "--rename-command", "SELECT", "")
	s := storeWith(t, &redis.Options{Addr: server.Addr(), DB: 3}, Options{})
	if _, err := s.Join(t.Context(), "n", claim(long)); err == nil || !strings.Contains(err.Error(), "select") {
		t.Errorf("Join = %v, want an error that names SELECT", err)
	}
	if token := mustDo(t, server, "GET", "lock:n"); token != nil {
		t.Errorf("database 0 has the lock %v", token)
	}
}
