package opener

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch/memstore"
)

func TestCloseDoesNotWaitForAHungClient(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		hung := make(chan struct{})
		defer close(hung)
		c := &Conn{Store: memstore.New(), CloseClient: func() { <-hung }}
		start := time.Now()
		if err := errors.Join(c.Close(), c.Close()); err != nil || time.Since(start) != closeTimeout {
			t.Errorf("closing twice returned %v after %v, want nil after %v", err, time.Since(start), closeTimeout)
		}
	})
}
