package runner

import (
	"os"
	"regexp"
	"strconv"
	"testing"
	"time"
)

// The manual recommends a TTL of a minute for Sentinel, whose default failover takes 32s.
func TestSurvivableOutage(t *testing.T) {
	for ttl, want := range map[time.Duration]time.Duration{
		time.Second:      0,
		9 * time.Second:  3 * time.Second,
		30 * time.Second: 14 * time.Second,
		time.Minute:      32 * time.Second,
	} {
		if got := SurvivableOutage(ttl); got.Truncate(time.Second) != want {
			t.Errorf("SurvivableOutage(%v) = %v, want about %v", ttl, got, want)
		}
	}
}

func TestManualStatesTheSurvivableOutages(t *testing.T) {
	page, err := os.ReadFile("../../../../docs/concepts.md")
	if err != nil {
		t.Fatal(err)
	}
	rows := regexp.MustCompile("(?m)^\\| `(\\d+s)`[^|]* \\| (\\d+) s \\|").FindAllStringSubmatch(string(page), -1)
	if len(rows) == 0 {
		t.Fatal("the page has no table of outages")
	}
	for _, row := range rows {
		ttl, err := time.ParseDuration(row[1])
		if err != nil {
			t.Fatal(err)
		}
		if want := strconv.Itoa(int(SurvivableOutage(ttl).Seconds())); row[2] != want {
			t.Errorf("the page says that a TTL of %v survives %s s, want %s s", ttl, row[2], want)
		}
	}
}
