package dashboard

import (
	"strings"
	"testing"
)

func TestBreakFormSaysWhichHoldersStop(t *testing.T) {
	body := get(t, handler(filledWith("a"), &fakeActions{}), "/break?name=a&fence=7")
	for _, want := range []string{"stop their command", "may keep running beside the next holder", "Stop its process", "redlatch break --now"} {
		if !strings.Contains(body, want) {
			t.Errorf("the form lacks %q", want)
		}
	}
}
