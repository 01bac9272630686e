package once_test

import (
	"context"
	"errors"
	"log"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/memstore"
	"github.com/redlatch/redlatch/once"
)

func TestDoLogsSkipJustBeforeIntervalEnds(t *testing.T) {
	var logged strings.Builder
	defer log.SetOutput(log.Writer())
	log.SetOutput(&logged)
	for w, want := range map[once.Window]bool{once.Every(time.Hour): true, once.After(time.Hour): false, once.Slot("s", time.Hour): false} {
		synctest.Test(t, func(t *testing.T) {
			locks, err := redlatch.New(memstore.New(), redlatch.Config{})
			if err != nil {
				t.Fatal(err)
			}
			defer func() { _ = locks.Close(context.Background()) }()
			logged.Reset()
			for _, want := range []error{nil, once.ErrDone} {
				_, err := once.Do(t.Context(), locks, "job", w, once.Options{}, func(context.Context, *redlatch.Held) (string, error) { return "", nil })
				if !errors.Is(err, want) {
					t.Fatalf("error %v, want %v", err, want)
				}
				time.Sleep(time.Hour - time.Second)
			}
			if strings.Contains(logged.String(), "1s before") != want {
				t.Errorf("window %v: logged %q", w, logged.String())
			}
		})
	}
}
