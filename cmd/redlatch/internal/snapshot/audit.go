package snapshot

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/redlatch/redlatch/cmd/redlatch/internal/admin"
	"github.com/redlatch/redlatch/internal/jobstate"
)

// MaxAudit is the number of events in a snapshot.
const MaxAudit = 200

// auditCache reads each audit event once, because events never change.
type auditCache struct {
	events map[string]*admin.AuditRecord // by key
}

// read returns the latest events, and the first error if some are missing.
func (c *auditCache) read(ctx context.Context, records *jobstate.Store) (latest []admin.AuditRecord, first error) {
	keys, first := records.AuditKeys(ctx)
	events := make(map[string]*admin.AuditRecord)
	for _, key := range keys[:min(len(keys), MaxAudit)] {
		event := c.events[key]
		if event == nil {
			var err error
			event, err = readEvent(ctx, records, key)
			if err != nil && !errors.Is(err, jobstate.ErrFormat) {
				return latest, err
			}
			first = cmp.Or(first, err)
		}
		if event != nil {
			events[key] = event
			latest = append(latest, *event)
		}
	}
	c.events = events
	return latest, first
}

// readEvent returns nil if the event has expired or is still being written.
func readEvent(ctx context.Context, records *jobstate.Store, key string) (*admin.AuditRecord, error) {
	data, err := records.AuditEvent(ctx, key)
	if data == nil {
		return nil, err
	}
	var event admin.AuditRecord
	if json.Unmarshal(data, &event) != nil || event.At == nil {
		return nil, fmt.Errorf("%w %q: it is not an audit event", jobstate.ErrFormat, jobstate.Root+key)
	}
	return &event, nil
}
