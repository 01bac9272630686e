package agent

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"testing"
	"testing/synctest"
	"time"
)

// openOneWay adds a one-way connection, as Serve does for a socket that the client passes.
func (f *fixture) openOneWay() net.Conn {
	client, socket := net.Pipe()
	f.agent.work.Go(func() {
		defer socket.Close()
		ctx, cancel := context.WithCancel(context.Background())
		go func() {
			<-f.served
			cancel()
		}()
		newConn(f.agent, socket, socket).serve(ctx, cancel)
	})
	must(fmt.Fprintln(client, `{"id":1000,"op":"oneway"}`))
	if line := must(bufio.NewReader(client).ReadString('\n')); line != `{"id":1000}`+"\n" {
		f.t.Fatalf("oneway: got %s", line)
	}
	return client
}

func TestOneWayRequestPrecedesTheReleaseAtExit(t *testing.T) {
	withAgent(t, func(t *testing.T, f *fixture) {
		f.call("oneway", "").fails("invalid")
		oneWay := f.openOneWay()
		dropped := f.call("acquire", `"name":"dropped"`).ok()
		f.call("acquire", `"name":"held"`).ok()
		f.requests.Close()
		time.Sleep(oneWayTimeout / 2)
		must(fmt.Fprintf(oneWay, `{"id":1001,"op":"release","hold":%d,"detach":true}`+"\n", dropped.id))
		oneWay.Close()
		synctest.Wait()
		f.wantClaims("dropped", 1)
		f.wantClaims("held", 0)
	})
}

func TestOpenOneWayConnectionOnlyDelaysTheReleaseAtExit(t *testing.T) {
	withAgent(t, func(t *testing.T, f *fixture) {
		defer f.openOneWay().Close()
		f.call("acquire", `"name":"x"`).ok()
		f.requests.Close()
		time.Sleep(oneWayTimeout + time.Millisecond)
		f.wantClaims("x", 0)
	})
}

func TestClosedOneWayConnectionIsForgotten(t *testing.T) {
	withAgent(t, func(t *testing.T, f *fixture) {
		f.openOneWay().Close()
		synctest.Wait()
		for range f.agent.oneWay.Range {
			t.Error("the agent retains the closed connection")
		}
	})
}
