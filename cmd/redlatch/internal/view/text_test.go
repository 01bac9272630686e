package view

import (
	"strings"
	"testing"
	"time"

	"github.com/redlatch/redlatch/lease"
)

// A program that breaks a lock by the library need not say why.
func TestABreakWithoutAReasonIsToldWithoutOne(t *testing.T) {
	for _, value := range []string{"", "taken from " + strings.Repeat("a", 22) + " until 1"} {
		if got := SealText(lease.Seal{For: time.Minute, Value: value, By: "ops"}); !strings.Contains(got, "by ops") || strings.Contains(got, "(") {
			t.Errorf("without a reason it says %q", got)
		}
	}
}
