package view

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/redlatch/redlatch/lease"
)

// queueWithWaiters returns a held lock with one waiter that has the note and one that has none.
func queueWithWaiters(note string) *lease.Queue {
	now := time.Date(2026, time.January, 1, 0, 0, 0, 0, time.UTC)
	entry := func(owner lease.Owner) lease.Entry {
		return lease.Entry{
			Claim:   lease.Claim{ID: owner.Name, Owner: owner},
			Joined:  now.Add(-3 * time.Second),
			Expires: now.Add(time.Minute),
		}
	}
	holder := entry(lease.Owner{Name: "alice"})
	holder.Granted = holder.Joined
	return &lease.Queue{
		Now:    now,
		Claims: []lease.Entry{holder, entry(lease.Owner{Name: "bob", Note: note}), entry(lease.Owner{Name: "carol"})},
	}
}

func TestJSONHasTheNoteOfAWaiter(t *testing.T) {
	text, err := json.Marshal(NewLock("gpu", "mem:", queueWithWaiters("urgent")))
	if err != nil {
		t.Fatal(err)
	}
	var doc struct{ Waiters []map[string]any }
	if err := json.Unmarshal(text, &doc); err != nil {
		t.Fatal(err)
	}
	if len(doc.Waiters) != 2 {
		t.Fatalf("got %d waiters, want 2: %s", len(doc.Waiters), text)
	}
	if note := doc.Waiters[0]["note"]; note != "urgent" {
		t.Errorf("the first waiter has the note %v, want urgent", note)
	}
	if note, ok := doc.Waiters[1]["note"]; ok {
		t.Errorf("the second waiter has the note %v, want no field", note)
	}
}

func TestPageHasTheNoteOfAWaiter(t *testing.T) {
	for note, want := range map[string]string{
		"urgent":     "  waiting  bob (3s, note: urgent), carol (3s)\n",
		"two\nlines": "  waiting  bob (3s, note: " + lease.Printable("two\nlines") + "), carol (3s)\n",
	} {
		if page := LockPage("gpu", queueWithWaiters(note)); !strings.HasSuffix(page, want) {
			t.Errorf("the page is %q, want the last line %q", page, want)
		}
	}
}

func TestJSONOmitsCachedValues(t *testing.T) {
	for kind, isShown := range map[string]bool{"cache": false, "job": true} {
		record := `{"by":"alice","at":1,"value":"secret","kind":"` + kind + `"}`
		text := JSON(Seal{Value: new(publicValue(lease.Seal{For: time.Minute, Value: record}))})
		if strings.Contains(text, "secret") != isShown || !strings.Contains(text, "alice") {
			t.Errorf("a record of the kind %s is printed as %s", kind, text)
		}
	}
}

func TestJSONEscapesControlsAndDirectionMarks(t *testing.T) {
	got := JSON("é\x1b\x7f\u009b\u061c\u200f\u202e\u2066")
	if want := `"é\u001b\u007f\u009b\u061c\u200f\u202e\u2066"`; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
