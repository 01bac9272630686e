//go:build unix

package fenced

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/redlatch/redlatch/internal/testing/servertest"
)

// postgres is shared by all tests, because starting a server takes longer than most of them.
var postgres *servertest.PostgresServer

// database is a per-test database on the shared server.
type database struct {
	t         *testing.T
	url, name string
}

var databases atomic.Int64

func newDatabase(t *testing.T) database {
	t.Helper()
	name := fmt.Sprint("test", databases.Add(1))
	database{t, postgres.URL(), "postgres"}.Query("CREATE DATABASE " + name)
	return database{t, at(postgres.URL(), name), name}
}

// at returns the URL of another database on the same server.
func at(url, name string) string { return strings.Replace(url, "/postgres?", "/"+name+"?", 1) }

// replica returns the same database on a replica.
func (d database) replica() database {
	d.t.Helper()
	return database{d.t, at(postgres.Replica().URL(), d.name), d.name}
}

// Query executes sql and returns one line per row, with columns separated by "|".
func (d database) Query(sql string) string {
	d.t.Helper()
	conn, err := pgconn.Connect(d.t.Context(), d.url)
	if err != nil {
		d.t.Fatal(err)
	}
	defer conn.Close(context.Background()) //nolint:errcheck // there is nothing left to send
	results, err := conn.Exec(d.t.Context(), sql).ReadAll()
	if err != nil {
		d.t.Fatalf("%s: %v", sql, err)
	}
	var lines []string
	for _, r := range results {
		for _, row := range r.Rows {
			var columns []string
			for _, column := range row {
				columns = append(columns, string(column))
			}
			lines = append(lines, strings.Join(columns, "|"))
		}
	}
	return strings.Join(lines, "\n")
}
