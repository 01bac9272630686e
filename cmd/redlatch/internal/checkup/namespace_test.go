package checkup

import (
	"strings"
	"testing"
)

func TestSuspiciousNamespaceIsReported(t *testing.T) {
	for namespace, want := range map[string]string{
		"prod ": "space", " prod": "space",
		`"prod"`: "quotes", "'prod'": "quotes",
		"{{ stage }}": "variable",
	} {
		if got := findingOf(t, Namespace(namespace), "namespace"); got.Result != Warn || !strings.Contains(got.Reason, want) {
			t.Errorf("%q: %+v, want a warning with %q", namespace, got, want)
		}
	}
}

func TestOrdinaryNamespaceIsNotReported(t *testing.T) {
	for _, namespace := range []string{"", "prod", "team a/prod", "pr#12", "#ops", "{prod}", "o'clock", "HOST$", "Outer$Inner", "büro"} {
		if found := Namespace(namespace); len(found) > 0 {
			t.Errorf("%q: %+v, want no finding", namespace, found)
		}
	}
}
