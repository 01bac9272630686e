package docs

import (
	"regexp"
	"strings"
	"testing"
)

// The benchmarks rewrite the tables and the chart, but not the sentences that quote them.
func TestReadmeQuotesTheBenchmarks(t *testing.T) {
	_, section, _ := strings.Cut(readPage(t, "README.md"), "\n## Speed\n")
	section, _, _ = strings.Cut(section, "\n## ")
	figures := regexp.MustCompile(` (?:(\d+),)?(\d{3})\b`).FindAllStringSubmatch(section, -1)
	if len(figures) == 0 {
		t.Fatal("the section Speed has no figures")
	}
	tables, chart := readPage(t, "docs/performance.md"), readPage(t, "docs/performance.svg")
	for _, figure := range figures {
		thousands, label := figure[1], figure[2]
		if thousands != "" {
			label = thousands + "." + label[:1] + " k"
		}
		if !strings.Contains(tables, " "+label+" |") && !strings.Contains(chart, ">"+label+"<") {
			t.Errorf("README.md quotes%s, which docs/performance.md does not show", figure[0])
		}
	}
}
