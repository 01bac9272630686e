package agent

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestPasswordIsRequestedForNewConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.call("hello", `"protocol":1,"password":"first"`).ok()
		read := f.agent.session.Load().password.read
		want := func(password string, after time.Duration) {
			start := time.Now()
			if got := must(read()); got != password || time.Since(start) != after {
				t.Errorf("read %q after %v, want %q after %v", got, time.Since(start), password, after)
			}
		}
		want("first", 0) // no request is outstanding

		request := f.send("password", "")
		f.call("password", "").fails("invalid")
		var connections sync.WaitGroup
		for range 3 {
			connections.Go(func() { want("second", 0) })
		}
		f.receive(request).ok()
		synctest.Wait()
		request = f.send("password", `"password":"second"`)
		connections.Wait()

		// A client that does not respond delays connections only once.
		want("second", passwordTimeout)
		want("second", 0)
		f.receive(request).ok()

		request = f.send("password", `"password":"third"`)
		f.disconnect()
		f.receive(request).fails("canceled")
	})
}
