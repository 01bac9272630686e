package jobstate

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"
)

func TestAuditIsNewestFirstAndExpires(t *testing.T) {
	withStore(t, func(t *testing.T, s *Store) {
		n, damaged := 2*readers+1, 0
		for i := range n {
			time.Sleep(time.Millisecond)
			wantErr(t, s.AppendAudit(t.Context(), time.Now(), map[string]int{"n": i}), nil)
		}
		put(t, s, "audit/junk", "{")
		for event, err := range s.Audit(t.Context()) {
			if err != nil {
				wantErr(t, err, ErrFormat)
				damaged++
			} else if n--; string(event) != fmt.Sprintf(`{"n":%d}`, n) {
				t.Errorf("event %s, want number %d", event, n)
			}
		}
		if n != 0 || damaged != 1 {
			t.Errorf("%d events are missing and %d damaged, want 0 and 1", n, damaged)
		}
		time.Sleep(Retention)
		for event, err := range s.Audit(t.Context()) {
			t.Errorf("after the retention: %s, %v", event, err)
		}
	})
}

func TestLargeAuditEventIsTruncated(t *testing.T) {
	type event struct {
		Name      string
		Fence     uint64
		Notes     []string
		Truncated bool `json:"truncated"`
	}
	withStore(t, func(t *testing.T, s *Store) {
		in := event{Name: strings.Repeat("n", 200), Fence: 1<<63 + 1, Notes: []string{strings.Repeat("é", 5000), strings.Repeat("\x01", 5000)}}
		wantErr(t, s.AppendAudit(t.Context(), time.Now(), in), nil)
		keys, err := s.AuditKeys(t.Context())
		wantErr(t, err, nil)
		data, err := s.AuditEvent(t.Context(), keys[0])
		wantErr(t, err, nil)
		var out event
		wantErr(t, json.Unmarshal(data, &out), nil)
		if out.Name != in.Name || out.Fence != in.Fence || !out.Truncated || !strings.HasSuffix(out.Notes[0], "é...") {
			t.Errorf("stored %s", data)
		}
	})
}
