package agent

import (
	"errors"
	"testing"
	"testing/synctest"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/once"
)

// The record is forgotten while the response to an earlier request is in transit.
func TestRequestDoesNotShareAnEarlierRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var g flightGroup
		arrived, results := make(chan struct{}), make(chan error)
		request := func(err error) {
			go func() {
				_, err := g.do(t.Context(), flightKey{}, func() (*redlatch.Held, error) {
					<-arrived
					return nil, err
				})
				results <- err
			}()
			synctest.Wait()
		}
		request(once.ErrDone)
		request(nil)
		close(arrived)
		if a, b := <-results, <-results; errors.Is(a, once.ErrDone) == errors.Is(b, once.ErrDone) {
			t.Errorf("got %v and %v, want one record and one grant", a, b)
		}
	})
}
