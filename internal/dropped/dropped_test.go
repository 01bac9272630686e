package dropped

import (
	"log"
	"strings"
	"testing"
)

func TestWarningIsLoggedByDefault(t *testing.T) {
	var logged strings.Builder
	defer log.SetOutput(log.Writer())
	log.SetOutput(&logged)

	Warn(nil, "locks")
	if want := "WARN redlatch: the lock table locks was dropped"; !strings.Contains(logged.String(), want) {
		t.Errorf("logged %q, want %q", &logged, want)
	}
}
