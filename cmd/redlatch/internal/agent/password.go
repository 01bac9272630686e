package agent

import (
	"context"
	"sync"
	"time"
)

// passwordTimeout limits the wait for a new password. The client may be unable to respond, as when
// another thread holds Python's GIL, and the previous password may still be valid.
const passwordTimeout = 2 * time.Second

// clientPassword is a password that the client supplies and renews.
//
// The agent sends only responses, so the client keeps one password request outstanding. The agent
// responds to it when a new connection needs a password, and the client's next request carries one.
type clientPassword struct {
	mu       sync.Mutex
	value    string
	waiting  *call           // the outstanding request, or nil
	renewal  context.Context // ends when the client has sent a password, or is late
	complete context.CancelFunc

	stopWithdrawal func() bool // unregisters waiting from its connection's context
}

func newClientPassword(value string) *clientPassword {
	renewal, complete := context.WithCancel(context.Background())
	complete()
	return &clientPassword{value: value, renewal: renewal, complete: complete}
}

// read asks the client for its current password. Concurrent calls share one request.
func (p *clientPassword) read() (string, error) {
	<-p.requestRenewal().Done()
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.value, nil
}

func (p *clientPassword) requestRenewal() context.Context {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.waiting != nil {
		p.renewal, p.complete = context.WithTimeout(context.Background(), passwordTimeout)
		p.stopWithdrawal()
		p.waiting.respond(response{}, nil)
		p.waiting = nil
	}
	return p.renewal
}

// withdraw ends the request c if it is still outstanding.
func (p *clientPassword) withdraw(c *call) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.waiting == c {
		p.waiting = nil
		c.respond(response{}, errorf(codeCanceled, "the connection has ended"))
	}
}

type passwordRequest struct {
	header

	Password *string `json:"password"` // nil keeps the previous one
}

func (r *passwordRequest) start(ctx context.Context, s *session, c call) error {
	p := s.password
	if p == nil {
		return invalidf("password requires a password in hello")
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.waiting != nil {
		return invalidf("another password request is outstanding")
	}
	p.value, p.waiting = valueOr(r.Password, p.value), &c
	p.stopWithdrawal = context.AfterFunc(ctx, func() { p.withdraw(&c) })
	p.complete()
	return nil
}
