package pgstore

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch/lease"
)

// A notification is lost while the listener reconnects, and the next periodic poll is backupPoll away.
func TestWaitersPollWhenListeningStopsOrResumes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := new(Store)
		s.listener.attempted = make(chan struct{})
		polls := make(chan string, 2)
		names := []string{"a", "b"}
		for _, name := range names {
			go func() {
				_, _ = s.waiting.Wait(t.Context(), name, lease.NewID(), 0, func(context.Context) (lease.Standing, time.Duration, error) {
					polls <- name
					return lease.Standing{}, backupPoll, nil
				})
			}()
			<-polls
		}
		for _, status := range []error{nil, errConnLost, nil} {
			s.setListening(status)
			synctest.Wait()
			if len(polls) != len(names) {
				t.Fatalf("%d of %d waiters polled when the listener's status became %v", len(polls), len(names), status)
			}
			for range names {
				<-polls
			}
		}
	})
}
