package engine

import (
	"reflect"
	"testing"
	"time"

	"github.com/redlatch/redlatch/internal/record"
	"github.com/redlatch/redlatch/lease"
)

func TestChangesToAParsedRecordDoNotAffectTheNextRead(t *testing.T) {
	for title, labels := range map[string]map[string]string{"without labels": nil, "with labels": {"team": "a"}} {
		t.Run(title, func(t *testing.T) {
			r, now := record.New(name, 0), time.Now()
			for range 3 {
				c := claim(long)
				c.Owner.Labels = labels
				_, err := r.Queue.Join(c, now)
				must(t, err)
			}
			r.Queue.SetSeal(lease.Seal{For: time.Minute, Value: "done"})
			r.Queue.SetLeft(lease.NewID(), now.Add(time.Minute))
			rec, err := encode(r)
			must(t, err)

			var first record.Text
			for read := range 3 {
				parsed, err := parse(name, rec)
				must(t, err)
				if read == 0 {
					first = parsed.Text()
				}
				if got := parsed.Text(); !reflect.DeepEqual(got, first) || got.Seal == nil || len(got.Left) != 1 {
					t.Fatalf("read %d is %+v, want %+v", read, got, first)
				}
				clear(parsed.Queue.Claims[1].Owner.Labels)
				parsed.Queue.Leave(parsed.Queue.Claims[0].ID, 0, lease.Seal{}, now)
				parsed.Queue.Advance(now.Add(2 * time.Minute))
			}
		})
	}
}
