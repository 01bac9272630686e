//go:build proof

package released

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/redlatch/redlatch/internal/jobstate"
	"github.com/redlatch/redlatch/stores"

	_ "github.com/redlatch/redlatch/etcdstore/etcdurl"
	_ "github.com/redlatch/redlatch/pgstore/pgurl"
	_ "github.com/redlatch/redlatch/redisstore/redisurl"
	_ "github.com/redlatch/redlatch/zkstore/zkurl"
)

// Releases without job records ignore pauses, and leave all records intact.
func TestReleasesWorkBesideJobRecords(t *testing.T) {
	older := slices.DeleteFunc(slices.Clone(releases), func(r release) bool { return r.jobRecords })
	eachReleasedStore(t, older, func(t *testing.T, r release, url string) {
		ctx := t.Context()
		store, err := stores.Open(ctx, url, stores.Options{})
		if err != nil {
			t.Fatal(err)
		}
		defer store.Close()
		records := jobstate.New(store, "")
		_, err = records.Pause(ctx, "job", time.Hour, "ops", "upgrade")
		err = errors.Join(err,
			records.Record(ctx, "job", jobstate.Expectation{Every: time.Hour}, jobstate.Run{Start: time.Now(), Outcome: jobstate.Succeeded}),
			records.AppendAudit(ctx, time.Now(), map[string]string{"name": "job"}))
		if err != nil {
			t.Fatal(err)
		}
		s, err := newScript(ctx, r.command(t), url)
		if err != nil {
			t.Fatal(err)
		}
		defer s.close()
		for _, args := range [][]string{{"run", "job", "--", "true"}, {"ls"}, {"ls", "--json"}, {"who", "job"}} {
			if result := s.invoke(nil, args...); result.code != 0 {
				t.Errorf("%v: exit code %d: %s", args, result.code, result.text)
			}
		}
		pauses, pauseErr := records.Pauses(ctx)
		histories, historyErr := records.Histories(ctx, "")
		events, auditErr := records.AuditKeys(ctx)
		if err := errors.Join(pauseErr, historyErr, auditErr); err != nil || len(pauses) != 1 || len(histories) != 1 || len(events) != 1 {
			t.Errorf("%d pauses, %d histories and %d events, want one of each; error %v", len(pauses), len(histories), len(events), err)
		}
	})
}
