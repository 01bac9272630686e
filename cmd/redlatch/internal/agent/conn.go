package agent

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"sync"
	"sync/atomic"

	"github.com/redlatch/redlatch/internal/elapsed"
	"github.com/redlatch/redlatch/lease"
)

// conn is one stream of requests and responses.
type conn struct {
	agent   *Agent
	in      io.ReadCloser
	out     *outbox
	isFirst bool
	pending sync.WaitGroup // requests without a response
	oneWay  atomic.Bool
	ended   chan struct{} // closed after the last request is dispatched
}

func newConn(a *Agent, in io.ReadCloser, out io.Writer) *conn {
	return &conn{agent: a, in: in, out: newOutbox(out), ended: make(chan struct{})}
}

// serve handles requests until ctx or the connection ends. cancel must cancel ctx, which ends the
// connection's holds.
func (c *conn) serve(ctx context.Context, cancel context.CancelFunc) {
	var writer sync.WaitGroup
	writer.Go(func() {
		c.out.run()
		cancel()
	})
	stop := context.AfterFunc(ctx, func() {
		if c.oneWay.Load() {
			c.agent.awaitOneWay()
		}
		_ = c.in.Close()
	})
	c.read(ctx)
	close(c.ended)
	c.agent.oneWay.Delete(c)
	stop()
	cancel()
	c.pending.Wait()
	c.out.close()
	writer.Wait()
}

func (c *conn) read(ctx context.Context) {
	in := bufio.NewReader(c.in)
	for c.out.waitForRoom() {
		line, err := readLine(in)
		if err != nil {
			return
		}
		if len(line) <= maxRequest && len(bytes.TrimSpace(line)) == 0 {
			continue
		}
		c.pending.Add(1)
		id, r, err := parse(line)
		call := call{conn: c, id: id, received: elapsed.Now()}
		if err == nil {
			err = c.dispatch(ctx, call, r)
		}
		if err != nil {
			call.respond(response{}, err)
		}
	}
}

// readLine returns the next complete line without its newline. An oversized line is truncated, but
// remains longer than maxRequest. The result is valid until the next call.
func readLine(in *bufio.Reader) ([]byte, error) {
	var line []byte
	for {
		part, err := in.ReadSlice('\n')
		part = bytes.TrimSuffix(part, []byte("\n"))
		if err == nil && line == nil {
			return part, nil
		}
		if len(line) <= maxRequest {
			line = append(line, part...)
		}
		if !errors.Is(err, bufio.ErrBufferFull) {
			return line, err
		}
	}
}

// dispatch starts a request. Unless it returns an error, the request's handler responds.
func (c *conn) dispatch(ctx context.Context, call call, r any) error {
	if hello, ok := r.(*Hello); ok {
		return c.agent.hello(ctx, call, hello)
	}
	s := c.agent.session.Load()
	if s == nil {
		return invalidf("the first request must be hello")
	}
	return r.(operation).start(ctx, s, call)
}

// call is a request that needs exactly one response.
type call struct {
	conn     *conn
	id       uint64
	received lease.Instant
}

// respond queues the response. It does not block.
func (c call) respond(r response, err error) {
	if c.conn.oneWay.Load() {
		c.conn.pending.Done()
		return
	}
	c.send(r, err)
}

// send is like respond, even on a one-way connection.
func (c call) send(r response, err error) {
	a := c.conn.agent
	r.ID, r.Error = c.id, a.describe(err)
	r.Warnings = append(r.Warnings, a.takeWarnings()...)
	for i, warning := range r.Warnings {
		r.Warnings[i] = a.cfg.Redact(warning)
	}
	line, _ := json.Marshal(&r) // our own types always encode
	c.conn.out.send(line)
	c.conn.pending.Done()
}

// respondAsync calls f in a goroutine and responds with its result.
func (c call) respondAsync(f func() (response, error)) error {
	return c.conn.agent.tasks.start(func() { c.respond(f()) })
}
