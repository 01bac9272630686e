package duration

import (
	"testing"
	"time"
)

// FuzzParse checks that an accepted duration is not negative and survives a round trip.
func FuzzParse(f *testing.F) {
	for _, s := range []string{"", "0", "30", "0.25", "1e3", "1h30m", "2d", "1w", "1d12h", "-1s", "9223372036s", "1e308", "NaN", "0x10", "١s", "5000", "9223372036.854775807", "106751.99116730064591d", "15250.284452471520844w"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		d, warning, err := Parse(s)
		if err != nil {
			if d != 0 || warning != "" {
				t.Errorf("Parse(%q) failed but returned %s, %q", s, d, warning)
			}
			return
		}
		if d < 0 {
			t.Errorf("%q is %s", s, d)
		}
		again, _, err := Parse(d.String())
		if err != nil || again != d {
			t.Errorf("%q is %s, which is read as %s (%v)", s, d, again, err)
		}
		if shown, _, err := Parse(Format(d)); err == nil && d >= time.Second && (shown/2 > d || shown < d/2) {
			t.Errorf("%q is %s, and shown as %s", s, d, Format(d))
		}
	})
}
