package engine

import (
	"bytes"
	"slices"
	"sync/atomic"

	"github.com/redlatch/redlatch/internal/record"
	"github.com/redlatch/redlatch/lease"
)

// lastParsed is the latest contended record that the process has parsed, or nil. A waiter reads the
// same data at every poll of a hold, and parsing a long queue costs more than reading it.
var lastParsed atomic.Pointer[parsedRecord]

// A parsedRecord is immutable.
type parsedRecord struct {
	name  string
	data  []byte
	queue lease.Queue
}

// rememberParsed records that r is the result of parsing data.
func rememberParsed(r *record.Record, data []byte) {
	hasLabels := func(e lease.Entry) bool { return e.Owner.Labels != nil } // callers can modify the map
	if len(r.Queue.Claims) > 1 && !slices.ContainsFunc(r.Queue.Claims, hasLabels) {
		lastParsed.Store(&parsedRecord{name: r.Name, data: bytes.Clone(data), queue: copyQueue(&r.Queue)})
	}
}

// copyIfEqual returns the result of parsing data, or nil if p is nil or has other data.
func (p *parsedRecord) copyIfEqual(name string, data []byte) *record.Record {
	if p == nil || p.name != name || !bytes.Equal(p.data, data) {
		return nil
	}
	return &record.Record{Name: name, Queue: copyQueue(&p.queue)}
}

func copyQueue(q *lease.Queue) lease.Queue {
	c := lease.Queue{Now: q.Now, Last: q.Last, Claims: slices.Clone(q.Claims)}
	if seal := q.Seal(); seal.Closed() {
		c.SetSeal(seal)
	}
	for id, until := range q.Tombstones() {
		c.SetLeft(id, until)
	}
	return c
}
