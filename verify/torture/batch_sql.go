//go:build unix

package torture

import (
	"context"
	"fmt"
	"net"
	"regexp"
	"slices"
	"strings"
)

// burstPoolSize is small enough for a burst to exceed it, which makes a SQL store combine calls.
const burstPoolSize = 4

// A sqlBatch recognizes the requests in which a SQL store writes several burst names.
type sqlBatch struct {
	marker string // occurs in such a request
	name   *regexp.Regexp
}

var (
	// Renewals also write several rows, but have no ID after each name.
	postgresBatch = sqlBatch{name: regexp.MustCompile(`"burst/\d+","id"`)}
	mysqlBatch    = sqlBatch{marker: "INSERT", name: regexp.MustCompile(fmt.Sprintf(`x'%x\d+'`, "burst/"))}
)

// dialer returns a dial function whose connections record each batch that they send.
func (b sqlBatch) dialer(recorder *batchRecorder) func(ctx context.Context, network, addr string) (net.Conn, error) {
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, network, addr)
		if err != nil {
			return nil, err
		}
		return recordingConn{TCPConn: conn.(*net.TCPConn), batch: b, recorder: recorder}, nil
	}
}

type recordingConn struct {
	*net.TCPConn

	batch    sqlBatch
	recorder *batchRecorder
}

func (c recordingConn) Write(request []byte) (int, error) {
	if text := string(request); strings.Contains(text, c.batch.marker) {
		names := c.batch.name.FindAllString(text, -1)
		slices.Sort(names)
		c.recorder.recordSize(len(slices.Compact(names)))
	}
	return c.TCPConn.Write(request)
}
