package view

import (
	"strings"
	"testing"
)

func TestOutputLines(t *testing.T) {
	for output, want := range map[string]string{
		"a\r\n\tb\n\nc":                              "a|    b||c",
		"\x1b[1;31merror\x1b(B\x1b[m: x":             "error: x",
		"\r 10%\r 50%\x1b[K\r100%\r\ndone":           "100%|done",
		"10%\x1b[2K\x1b[1G20%\r   \r":                "20%",
		"\bcopied 10%\b\b\b99%\b\b\b":                "copied 99%",
		"\x1b]8;;http://a\x1b\\link\x1b]8;;\a":       "link",
		"\x1b]unterminated\nerror":                   "unterminated|error",
		"bell\a, reversed\u202e and a cut color\x1b": `bell\a, reversed\u202e and a cut color\x1b`,
	} {
		if got := strings.Join(OutputLines(output), "|"); got != want {
			t.Errorf("%q becomes %q, want %q", output, got, want)
		}
	}
}
