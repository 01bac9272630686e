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
