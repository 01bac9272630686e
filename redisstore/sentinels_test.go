package redisstore

import "testing"

func TestQueryOmitsOnlySentinelsThatNoResponderReaches(t *testing.T) {
	t.Parallel()
	report := func(sentinels int, unreachable ...string) sentinelReport {
		return sentinelReport{master: map[string]string{"runid": "current"}, sentinels: sentinels, unreachable: unreachable}
	}
	outdated := report(3, "c")
	outdated.master["runid"] = "earlier"
	for _, c := range []struct {
		name    string
		listed  int
		reports []sentinelReport
		want    bool
	}{
		{"one of three is down", 3, []sentinelReport{report(3, "c"), report(3, "c")}, true},
		{"two of five are down", 5, []sentinelReport{report(5, "d", "e"), report(5, "d", "e"), report(5, "d", "e")}, true},
		{"a responder names another run", 3, []sentinelReport{report(3, "c"), outdated}, false},
		{"the third is only slow", 3, []sentinelReport{report(3), report(3)}, false},
		{"only one has noticed the failure", 3, []sentinelReport{report(3, "c"), report(3)}, false},
		{"the responders cannot reach each other", 3, []sentinelReport{report(3, "b"), report(3, "a")}, false},
		{"the responder is isolated", 3, []sentinelReport{report(3, "b", "c")}, false},
		{"the responder is one of two", 2, []sentinelReport{report(2, "b")}, false},
		{"one of five is down, and another is slow", 5, []sentinelReport{report(5, "e"), report(5, "e"), report(5, "e")}, false},
		{"a responder knows another Sentinel", 3, []sentinelReport{report(3, "c"), report(4, "c")}, false},
		{"the responder was just reset", 3, []sentinelReport{report(1)}, false},
		{"one is listed twice", 4, []sentinelReport{report(3), report(3), report(3)}, false},
	} {
		if got := isConfirmedByAllReachable("current", c.reports, c.listed); got != c.want {
			t.Errorf("%s: got %v, want %v", c.name, got, c.want)
		}
	}
}
