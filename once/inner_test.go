package once_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/memstore"
	"github.com/redlatch/redlatch/once"
)

func TestErrDoneOfAnInnerJobBecomesAnotherError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		locks := host(t, memstore.New(), "a")
		welcome := func(fingerprint string) error {
			_, err := once.Do(t.Context(), locks, "welcome", once.Slot("7", time.Hour), once.Options{Fingerprint: fingerprint}, value(""))
			return err
		}
		must(t, welcome("first"), nil)
		done, conflict := welcome("first"), welcome("second")
		must(t, done, once.ErrDone)
		must(t, conflict, redlatch.ErrConflict)

		for _, c := range []struct {
			name, key, slot string
			check, work     error
			want            error
			isReplaced      bool
		}{
			{name: "returned", key: "order", slot: "1", work: done, isReplaced: true},
			{name: "wrapped", key: "order", slot: "1", work: fmt.Errorf("greet: %w", done), isReplaced: true},
			{name: "joined", key: "order", slot: "1", work: errors.Join(errors.New("other"), done), isReplaced: true},
			{name: "another slot", key: "welcome", slot: "8", work: done, isReplaced: true},
			{name: "the job's own", key: "welcome", slot: "7", want: once.ErrDone},
			{name: "a conflict", key: "order", slot: "1", work: conflict, want: conflict},
			{name: "the sentinel", key: "order", slot: "1", work: once.ErrDone, want: once.ErrDone},
			{name: "from Check", key: "order", slot: "1", check: done, want: done},
			{name: "handled", key: "order", slot: "1"},
		} {
			o := once.Options{Check: func(context.Context, *redlatch.Held) error { return c.check }}
			_, err := once.Do(t.Context(), locks, c.key, once.Slot(c.slot, time.Hour), o, failing(c.work))
			if !c.isReplaced {
				must(t, err, c.want)
			} else if errors.Is(err, once.ErrDone) || !strings.Contains(fmt.Sprint(err), `"welcome@7"`) {
				t.Errorf("%s: the error is %v", c.name, err)
			}
		}

		// While a job moves, it takes its lock in two stores.
		_, err := once.Do(t.Context(), host(t, memstore.New(), "a"), "welcome", once.Slot("7", time.Hour), once.Options{}, failing(done))
		must(t, err, done)
	})
}
