package mysqlstore

import (
	"bytes"
	"context"
	"database/sql"
	"net"
	"strings"
	"sync"
	"testing"

	"github.com/go-sql-driver/mysql"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/lease"
)

// A readCounter counts how often a client sends the text of each SELECT.
type readCounter struct {
	mu    sync.Mutex
	texts map[string]int
}

type readCountingConn struct {
	net.Conn

	reads *readCounter
}

func (c readCountingConn) Write(p []byte) (int, error) {
	const header = 5 // the packet's length and number, and the command
	if len(p) > header && bytes.HasPrefix(p[header:], []byte("SELECT")) {
		c.reads.mu.Lock()
		c.reads.texts[string(p[header:])]++
		c.reads.mu.Unlock()
	}
	return c.Conn.Write(p)
}

// A proxy's query cache responds to a repeated text with an old time and old rows.
func TestNoReadIsCacheable(t *testing.T) {
	t.Parallel()
	reads := &readCounter{texts: make(map[string]int)}
	config, err := mysql.ParseDSN(server.DSN(server.NewDatabase()))
	must(t, err)
	config.DialFunc = func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, network, addr)
		return readCountingConn{Conn: conn, reads: reads}, err
	}
	connector, err := mysql.NewConnector(config)
	must(t, err)
	db := sql.OpenDB(connector)
	t.Cleanup(func() { db.Close() })

	for range 2 {
		s, c := storeOn(t, db, Options{}), claim()
		join(t, s, "report", c, lease.Held)
		must(t, s.Renew(t.Context(), []driver.Ref{{Name: "report", Token: lease.Token{ID: c.ID}, TTL: long}})[0].Err)
		_, err := s.Inspect(t.Context(), "report")
		must(t, err)
		for _, err := range s.backend.List(t.Context(), "") {
			must(t, err)
		}
		release(t, s, "report", c)
		must(t, s.Close())
	}
	if len(reads.texts) == 0 {
		t.Fatal("no read was counted")
	}
	for text, count := range reads.texts {
		returnsRows := !strings.HasSuffix(text, " LIMIT 0")
		if returnsRows && count > 1 {
			t.Errorf("sent %d times: %s", count, text)
		}
	}
}

func TestProxyWithoutServerIsAnOutage(t *testing.T) {
	for number, want := range map[uint16]bool{9001: true, 9002: true, 9003: false, 9004: true, 9006: false} {
		err := new(backend).fault(t.Context(), &mysql.MySQLError{Number: number})
		if got := driver.Outage(err); got != want {
			t.Errorf("ProxySQL's error %d: Outage = %t, want %t", number, got, want)
		}
	}
}
