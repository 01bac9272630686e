package duration

import (
	"testing"
	"time"
)

// FuzzParse: what is taken is no less than nothing, and no text is taken for another length
// the second time.
func FuzzParse(f *testing.F) {
	for _, s := range []string{"", "0", "30", "0.25", "1e3", "1h30m", "2d", "1w", "1d12h", "-1s", "9223372036s", "1e308", "NaN", "0x10", "١s", "5000", "9223372036.854775807", "106751.99116730064591d", "15250.284452471520844w"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		d, doubt, err := Parse(s)
		if err != nil {
			if d != 0 || doubt != "" {
				t.Errorf("%q is refused, and is %s (%q)", s, d, doubt)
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
