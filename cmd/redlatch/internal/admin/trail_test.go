package admin

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/memstore"
)

func TestTrailIsOnStoresClock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		locks, err := redlatch.New(memstore.New(), redlatch.Config{})
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = locks.Close(context.Background()) }()
		op := Operator{Locks: locks}
		var log []AuditEntry
		for _, outcome := range []string{Paused, Resumed} {
			time.Sleep(time.Second)
			r := op.NewRecord(outcome, "job")
			if outcome == Resumed {
				r.At.Time = r.At.Add(-time.Hour) // this host's clock is behind
				log = append(log, AuditEntry{AuditRecord: r})
			}
			op.Record(t.Context(), r)
		}
		trail, _, err := ReadTrail(t.Context(), locks, AuditQuery{})
		for _, got := range [][]AuditEntry{trail, MergeAudit(log, trail, 2)} {
			if err != nil || len(got) != 2 || got[1].Outcome != Resumed || !got[1].At.Equal(time.Now()) {
				t.Errorf("records %+v and error %v, want the resume last, at %v", got, err, time.Now())
			}
		}
	})
}
