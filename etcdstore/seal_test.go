package etcdstore

import (
	"testing"
	"time"
)

func TestSealTimeLeft(t *testing.T) {
	const s, ms = time.Second, time.Millisecond
	current := sealRecord{For: 60 * s, Term: 2}
	restarted := sealRecord{For: 60 * s, Term: 1}
	for name, tc := range map[string]struct {
		record                   sealRecord
		byClock, leaseLeft, want time.Duration
	}{
		"accurate clock":               {current, 29500 * ms, 30 * s, 29500 * ms},
		"accurate clock, ended":        {current, -100 * ms, 0, 0},
		"clock slightly ahead":         {current, 28500 * ms, 30 * s, 29 * s},
		"clock far ahead":              {current, -time.Hour, 30 * s, 30 * s},
		"clock behind":                 {current, time.Hour, 30 * s, 30 * s},
		"new leader":                   {restarted, 5 * s, 30 * s, 5 * s},
		"new leader, clock behind":     {restarted, time.Hour, 30 * s, 30 * s},
		"new leader, broken holder":    {sealRecord{For: 60 * s, Term: 1, Broken: true}, -s, 30 * s, 30 * s},
		"older release":                {sealRecord{}, -s, 30 * s, 0},
		"older release, broken holder": {sealRecord{By: []byte("ops"), Value: []byte("taken")}, -s, 0, overdueSeal},
	} {
		now := time.Unix(1e9, 0)
		tc.record.Until = now.Add(tc.byClock).UnixMicro()
		seal := storedSeal{sealRecord: tc.record, revision: 1, status: leaseStatus{granted: 61 * s, left: tc.leaseLeft, term: 2}}
		if got := max(seal.left(now), 0); got != tc.want {
			t.Errorf("%s: %v left, want %v", name, got, tc.want)
		}
	}
}
