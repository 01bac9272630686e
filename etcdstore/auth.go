package etcdstore

import (
	"context"
	"errors"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
)

// PasswordAuth returns dial options that authenticate an etcd client as user. Add them to
// clientv3.Config.DialOptions and leave Username and Password empty.
//
// The client logs in on its first request and whenever etcd rejects its token, and calls password
// each time, so the password can be rotated. By contrast, clientv3's own login runs for every new
// stream and includes the previous token, which etcd 3.4.23 rejects once that token has expired.
func PasswordAuth(user string, password func() (string, error)) []grpc.DialOption {
	a := &authenticator{user: user, password: password}
	return []grpc.DialOption{grpc.WithChainUnaryInterceptor(a.unary), grpc.WithChainStreamInterceptor(a.stream)}
}

type authenticator struct {
	user     string
	password func() (string, error)

	mu      sync.Mutex
	current *login // in flight or successful; nil otherwise
}

type login struct {
	done  chan struct{} // closed when token and err are set
	token string        // empty if authentication is disabled
	err   error
}

const (
	// maxLogins limits the logins for one request. A change of permissions can invalidate a new token.
	maxLogins = 3

	loginTimeout = 10 * time.Second
)

func (a *authenticator) unary(ctx context.Context, method string, req, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) (err error) {
	if _, ok := req.(*pb.AuthenticateRequest); ok {
		return invoke(ctx, method, req, reply, conn, opts...)
	}
	for range maxLogins {
		var l *login
		l, err = a.loggedIn(ctx, conn)
		if err != nil {
			return err
		}
		err = invoke(withToken(ctx, l.token), method, req, reply, conn, opts...)
		if !a.discardIfRejected(l, err) {
			break
		}
	}
	return err
}

func (a *authenticator) stream(ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string, open grpc.Streamer, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	l, err := a.loggedIn(ctx, conn)
	if err != nil {
		return nil, err
	}
	stream, err := open(withToken(ctx, l.token), desc, conn, method, opts...)
	if err != nil {
		return nil, err
	}
	return &authStream{ClientStream: stream, auth: a, login: l}, nil
}

// An authStream discards its token if etcd rejects it, so that the next stream gets a new one.
type authStream struct {
	grpc.ClientStream
	auth  *authenticator
	login *login
}

func (s *authStream) RecvMsg(m any) error {
	err := s.ClientStream.RecvMsg(m)
	s.auth.discardIfRejected(s.login, err)
	return err
}

// tokenRejected reports whether err rejects the auth token. etcd has not applied such a request.
func tokenRejected(err error) bool {
	err = rpctypes.Error(err)
	return errors.Is(err, rpctypes.ErrInvalidAuthToken) || errors.Is(err, rpctypes.ErrAuthOldRevision) || errors.Is(err, rpctypes.ErrUserEmpty)
}

func (a *authenticator) discardIfRejected(l *login, err error) bool {
	rejected := tokenRejected(err)
	if rejected {
		a.discard(l)
	}
	return rejected
}

func (a *authenticator) discard(l *login) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.current == l {
		a.current = nil
	}
}

// loggedIn waits for the current login, and starts one if there is none. The login outlives ctx,
// because checking a password can take longer than one renewal may. Closing the client ends it.
func (a *authenticator) loggedIn(ctx context.Context, conn *grpc.ClientConn) (*login, error) {
	a.mu.Lock()
	l := a.current
	if l == nil {
		l = &login{done: make(chan struct{})}
		a.current = l
		go func() {
			defer close(l.done)
			l.token, l.err = a.authenticate(conn)
			if l.err != nil {
				a.discard(l)
			}
		}()
	}
	a.mu.Unlock()
	select {
	case <-l.done:
		return l, l.err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (a *authenticator) authenticate(conn *grpc.ClientConn) (token string, err error) {
	password, err := a.password()
	if err != nil {
		return "", err
	}
	ctx, cancel := context.WithTimeout(clientv3.WithRequireLeader(context.Background()), loginTimeout)
	defer cancel()
	resp, err := pb.NewAuthClient(conn).Authenticate(ctx, &pb.AuthenticateRequest{Name: a.user, Password: password})
	if errors.Is(rpctypes.Error(err), rpctypes.ErrAuthNotEnabled) {
		return "", nil
	}
	return resp.GetToken(), err
}

func withToken(ctx context.Context, token string) context.Context {
	if token == "" {
		return ctx
	}
	return metadata.AppendToOutgoingContext(ctx, rpctypes.TokenFieldNameGRPC, token)
}
