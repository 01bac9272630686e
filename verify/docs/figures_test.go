package docs

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
)

// The benchmarks rewrite the chart, but not the sentences that quote it.
func TestReadmeQuotesTheChart(t *testing.T) {
	_, section, _ := strings.Cut(readPage(t, "README.md"), "\n## Speed\n")
	section, _, _ = strings.Cut(section, "\n## ")
	figures := regexp.MustCompile(`(\d+),(\d)\d\d`).FindAllStringSubmatch(section, -1)
	if len(figures) == 0 {
		t.Fatal("the section Speed has no figures")
	}
	chart := readPage(t, "docs/performance.svg")
	for _, figure := range figures {
		if label := fmt.Sprintf(">%s.%s k<", figure[1], figure[2]); !strings.Contains(chart, label) {
			t.Errorf("README.md quotes %s, which docs/performance.svg does not show", figure[0])
		}
	}
}
