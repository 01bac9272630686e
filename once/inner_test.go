package once_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/memstore"
	"github.com/redlatch/redlatch/once"
)

func TestDoWarnsOnlyIfRunFailsWithInnerErrDone(t *testing.T) {
	var logged strings.Builder
	defer log.SetOutput(log.Writer())
	log.SetOutput(&logged)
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
			warns           bool
		}{
			{"returned", "order", "1", nil, done, done, true},
			{"wrapped", "order", "1", nil, fmt.Errorf("greet: %w", done), done, true},
			{"joined", "order", "1", nil, errors.Join(errors.New("other"), done), done, true},
			{"another slot", "welcome", "8", nil, done, done, true},
			{"the job's own", "welcome", "7", nil, nil, once.ErrDone, false},
			{"a conflict", "order", "1", nil, conflict, conflict, false},
			{"the sentinel", "order", "1", nil, once.ErrDone, once.ErrDone, false},
			{"from Check", "order", "1", done, nil, done, false},
			{"handled", "order", "1", nil, nil, nil, false},
		} {
			logged.Reset()
			o := once.Options{Check: func(context.Context, *redlatch.Held) error { return c.check }}
			_, err := once.Do(t.Context(), locks, c.key, once.Slot(c.slot, time.Hour), o, failing(c.work))
			must(t, err, c.want)
			text := strings.ReplaceAll(logged.String(), `\"`, `"`)
			namesBoth := strings.Contains(text, fmt.Sprintf(`job %q failed with the ErrDone of job "welcome@7"`, c.key))
			if (c.warns && !namesBoth) || (!c.warns && text != "") {
				t.Errorf("%s: logged %q", c.name, text)
			}
		}
	})
}
