package engine

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/record"
	"github.com/redlatch/redlatch/lease"
)

const formatVersion = 1

// stored is the JSON form of Record.Data.
type stored struct {
	Format int   `json:"v"`
	At     int64 `json:"at"` // the queue's time, in Unix microseconds
	record.Text
}

// decode returns the queue of rec, advanced to the time at which it was read.
func decode(name string, rec Record) (*record.Record, error) {
	if rec.Now.IsZero() {
		return nil, &driver.Fault{Kind: driver.Refused, Err: fmt.Errorf("the backend did not set Record.Now for %q", name)}
	}
	r, err := parse(name, rec)
	if err != nil {
		return nil, err
	}
	if record.SteppedBack(r.Queue.Now, rec.Now) {
		r.Queue.Now = rec.Now
	}
	r.Queue.Advance(rec.Now.Truncate(time.Microsecond))
	return r, nil
}

func parse(name string, rec Record) (r *record.Record, err error) {
	if rec.Version == 0 {
		// Expires exceeds the tickets of every deleted record. It matters once the clock is set back.
		return record.New(name, uint64(max(rec.Expires.UnixMicro(), 0))), nil
	}
	var s stored
	err = json.Unmarshal(rec.Data, &s)
	switch {
	case s.Format > formatVersion:
		return nil, &driver.Fault{Kind: driver.Refused, Err: fmt.Errorf(
			"the record of %q: %w (format %d, this release supports up to %d): upgrade", name, lease.ErrNewer, s.Format, formatVersion)}
	case err != nil:
	case s.Format != formatVersion:
		err = record.ErrBroken
	default:
		r, err = s.Record(name, time.UnixMicro(s.At))
	}
	if err != nil {
		return nil, &driver.Fault{Kind: driver.Misplaced, Err: fmt.Errorf(
			"the record of %q: %w; the lock is unavailable until the record is deleted; first make sure that it has no holder", name, err)}
	}
	return r, nil
}

// encode returns the next version of r's record.
//
// The version is random. A counter or a time could repeat, with other data, after a deletion, a
// rollback or a failover.
func encode(r *record.Record) (Record, error) {
	q := &r.Queue
	data, err := json.Marshal(stored{Format: formatVersion, At: q.Now.UnixMicro(), Text: r.Text()})

	// A new record takes its tickets from the clock, so this one stays until the clock is past Last.
	end := max(q.Now.Add(q.Seal().For).UnixMicro(), int64(q.Last))
	for i := range q.Claims {
		end = max(end, q.Claims[i].Expires.UnixMicro())
	}
	return Record{
		Name: r.Name, Version: 1 + rand.Int64N(minReserved-1), Data: data,
		Expires: time.UnixMicro(end).Add(retention), Now: q.Now,
	}, err
}
