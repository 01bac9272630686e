package view

import (
	"strings"
	"testing"
	"time"

	"github.com/redlatch/redlatch/lease"
)

// The library does not require a reason for a break.
func TestSealTextOmitsEmptyReason(t *testing.T) {
	for _, value := range []string{"", "taken from " + strings.Repeat("a", 22) + " until 1"} {
		if got := SealText(lease.Seal{For: time.Minute, Value: value, By: "ops"}); !strings.Contains(got, "by ops") || strings.Contains(got, "(") {
			t.Errorf("SealText = %q, want the operator and no reason", got)
		}
	}
}

func TestTableAlignsWideCharacters(t *testing.T) {
	table := Table{Heading: []string{"JOB", "BY"}}
	table.Add("对账/日报", "张三")
	table.Add("cafe\u0301", "")
	got := table.Format(Screen{})
	if want := "JOB        BY\n对账/日报  张三\ncafe\u0301       -\n"; got != want {
		t.Errorf("got\n%swant\n%s", got, want)
	}
}
