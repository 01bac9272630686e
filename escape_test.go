package redlatch_test

import (
	"encoding/json"
	"os"
	"strings"
	"testing"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/lease"
)

// The Python tests read the same file.
func TestEscapeVectors(t *testing.T) {
	data, err := os.ReadFile("testdata/escape.json")
	if err != nil {
		t.Fatal(err)
	}
	var vectors map[string]string
	if err := json.Unmarshal(data, &vectors); err != nil || len(vectors) == 0 {
		t.Fatalf("%d vectors, %v", len(vectors), err)
	}
	for text, want := range vectors {
		if got := redlatch.Escape(text); got != want {
			t.Errorf("Escape(%q) = %q, want %q", text, got, want)
		}
	}
}

func FuzzEscape(f *testing.F) {
	long := strings.Repeat("a", 300)
	f.Add("", "%")
	f.Add("\xff/", "%FF%2F")
	f.Add(long+"1", long+"2")
	f.Add(long, redlatch.Escape(long))
	f.Fuzz(func(t *testing.T, a, b string) {
		got := redlatch.Escape(a)
		if err := lease.CheckName(got); err != nil || len(got) > 64 || strings.ContainsAny(got, "/@{}*") {
			t.Errorf("Escape(%q) = %q, which is not a plain segment: %v", a, got, err)
		}
		if a != b && got == redlatch.Escape(b) {
			t.Errorf("%q and %q both give %q", a, b, got)
		}
	})
}
