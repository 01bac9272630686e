//go:build unix && proof

package maintenance

import (
	"context"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/redlatch/redlatch/internal/testing/servertest"
)

// With authentication, the proxy of etcd 3.5 and later cannot forward a keep-alive. It responds
// with the time that the lease has left.
func etcdProxyWithAuthentication(t *testing.T, w *workload) {
	c := newEtcd(t, 1)
	prefix := enableAuthentication(t, c)
	w.directURL = prefix + c.Members[0].Addr()
	w.start(prefix + c.Proxy())
	changeRoles(t, c.Members[0])
	w.probe()
}

// keepAliveMember makes a proxy open its one keep-alive stream, and returns the index of the member
// that serves it. It moves the leadership away from that member. No client may have started yet.
func keepAliveMember(t *testing.T, c *servertest.EtcdCluster, proxy string) (index int) {
	const streams = `grpc_server_started_total{grpc_method="LeaseKeepAlive",grpc_service="etcdserverpb.Lease",grpc_type="bidi_stream"}`
	client, err := clientv3.New(clientv3.Config{Endpoints: []string{proxy}, Logger: zap.NewNop()})
	must(t, err)
	defer client.Close()
	lease, err := client.Grant(callContext(t), int64(patience.Seconds()))
	must(t, err)
	must(t, errorOf(client.KeepAliveOnce(callContext(t), lease.ID)))
	await(t, "the keep-alive stream of the proxy", func() bool {
		index = slices.IndexFunc(c.Members, func(m *servertest.EtcdMember) bool {
			n, err := m.Metric(streams)
			return err == nil && n > 0
		})
		return index >= 0
	})
	must(t, errorOf(client.Revoke(callContext(t), lease.ID)))
	if c.Leader() == c.Members[index] {
		moveLeader(t, c, c.Follower())
	}
	return index
}

func etcdProxyHungFollower(t *testing.T, w *workload) {
	c := newEtcd(t, 3)
	proxy := c.Proxy()
	i := keepAliveMember(t, c, proxy)
	w.directURL = storeURL("etcd", slices.Delete(c.Addrs(), i, i+1)...)
	w.start(storeURL("etcd", proxy))
	// If a lease's first keep-alive times out, the proxy responds with the time that is left. It asks
	// any member for that time, so only some holders get such a response.
	names := strings.Fields("a b c d e f g h i j k l m n o p")
	// Holders that start together tend to have the same outcome.
	spacing := time.Tick(270 * time.Millisecond)
	for _, name := range names {
		<-spacing
		w.addHolder(w.url, name)
	}
	c.Members[i].Pause()
	for _, name := range names {
		w.addWaiter(name)
	}
	w.probe()
	w.outlastLeases()
	if _, err := c.Members[i].Metric("etcd_server_has_leader"); err == nil {
		t.Fatal("the member still responds")
	}
	c.Members[i].Resume()
}

// The proxy matches keep-alive responses by their lease alone, so it can give a late response to a
// newer request. One holder has a proxy to itself, so that the delayed response is to its renewal.
// The proxy of the other clients loses the same member at the same time.
func etcdProxyLateResponse(t *testing.T, w *workload) {
	const name = "delayed"
	c := newEtcd(t, 3)
	var links []*lateLink
	var addrs []string
	for _, m := range c.Members {
		link := newLateLink(t, m.Addr())
		links, addrs = append(links, link), append(addrs, link.addr)
	}
	quietProxy := c.ProxyThrough(addrs)
	i := keepAliveMember(t, c, quietProxy)
	shared := servertest.NewLink(t, c.Members[i].Addr(), 0)
	w.directURL = storeURL("etcd", c.Addrs()...)
	w.start(storeURL("etcd", c.ProxyThrough(slices.Replace(c.Addrs(), i, i+1, shared.Addr()))))
	w.addHolder(storeURL("etcd", quietProxy), name)
	armAt := time.After(5 * time.Second) // after the acquire's traffic, and before the first renewal
	w.addWaiter(name)
	<-armAt
	links[i].armed.Store(true)
	await(t, "a response to be delayed", links[i].delayed.Load)
	shared.Block()
	w.probe()
	w.outlastLeases()
	shared.Unblock()
	links[i].restore()
}

const (
	responseDelay = 9 * time.Second        // longer than a call's timeout
	requestTime   = 100 * time.Millisecond // for all the frames of one request
)

// A lateLink is the path from a proxy to a member. Once it is armed, it forwards one more request,
// and delays the response. It holds later requests until it is restored.
type lateLink struct {
	addr           string
	armed, delayed atomic.Bool
	cut            atomic.Pointer[time.Time] // when the last request began
	restore        context.CancelFunc
}

func newLateLink(t *testing.T, target string) *lateLink {
	faulty, restore := context.WithCancel(t.Context())
	l := &lateLink{restore: restore}
	beforeRequest := func() {
		if !l.armed.Load() {
			return
		}
		l.cut.CompareAndSwap(nil, new(time.Now()))
		if time.Since(*l.cut.Load()) > requestTime {
			<-faulty.Done()
		}
	}
	beforeResponse := func() {
		if cut := l.cut.Load(); cut != nil {
			l.delayed.Store(true)
			time.Sleep(time.Until(cut.Add(responseDelay)))
		}
	}
	l.addr = serve(t, func(proxy net.Conn) {
		member, err := net.Dial("tcp", target)
		if err != nil {
			return
		}
		var responses sync.WaitGroup
		responses.Go(func() { forward(member, proxy, beforeResponse) })
		forward(proxy, member, beforeRequest)
		responses.Wait()
	})
	return l
}

// forward copies data until either connection fails, and then closes the destination.
func forward(from, to net.Conn, beforeWrite func()) {
	defer to.Close()
	buf := make([]byte, 32<<10)
	for {
		n, err := from.Read(buf)
		if err != nil {
			return
		}
		beforeWrite()
		if _, err := to.Write(buf[:n]); err != nil {
			return
		}
	}
}

// serve handles each connection to the address that it returns, until the test ends.
func serve(t *testing.T, handle func(net.Conn)) string {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	var running sync.WaitGroup
	t.Cleanup(func() {
		listener.Close()
		running.Wait()
	})
	running.Go(func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			context.AfterFunc(t.Context(), func() { conn.Close() })
			running.Go(func() {
				defer conn.Close()
				handle(conn)
			})
		}
	})
	return listener.Addr().String()
}
