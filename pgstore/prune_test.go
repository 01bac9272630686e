package pgstore

import (
	"context"
	"strings"
	"testing"

	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/lease"
)

func TestOneTimeoutClosesAllHungConnections(t *testing.T) {
	t.Parallel()
	const idle = 4
	for name, open := range map[string]func(t *testing.T, url string) *Store{
		"pgx": func(t *testing.T, url string) *Store {
			pool := newPool(t, with(url, "pool_max_conns=8"))
			for range idle {
				c, err := pool.Acquire(t.Context())
				if err != nil {
					t.Fatal(err)
				}
				defer c.Release()
			}
			return storeOn(t, pool, Options{})
		},
		"database/sql": func(t *testing.T, url string) *Store {
			db, s := newSQLStore(t, url)
			db.SetMaxOpenConns(0)
			db.SetMaxIdleConns(idle)
			for range idle {
				c, err := db.Conn(t.Context())
				if err != nil {
					t.Fatal(err)
				}
				defer c.Close()
			}
			return s
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			host := servertest.NewLink(t, postgres.Addr(), 0)
			address := servertest.NewLink(t, host.Addr(), 0)
			s := open(t, strings.Replace(newSchema(t), postgres.Addr(), address.Addr(), 1))
			h := acquire(t, s, "n")
			address.Switch(postgres.Addr())
			host.Block()
			defer host.Unblock()
			expired, cancel := context.WithTimeout(t.Context(), 0) // so that the calls use up no connection
			defer cancel()
			servertest.Eventually(t, servertest.Patience, "the hung connections to be closed", func() bool {
				_, err := s.Leave(expired, "n", h.claim.ID, 0, lease.Seal{})
				return err != nil && s.db.size() <= 2 // a sweep may hang on one, and a ping may open one in its place
			})
			host.Unblock()
			leave(t, s, "n", h.claim, lease.Held)
		})
	}
}
