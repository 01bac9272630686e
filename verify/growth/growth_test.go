package growth

import (
	"math/rand/v2"
	"testing"
)

// series returns 60 samples that start at base, have 10% noise, and grow by slope per sample.
func series(base, slope float64) []Sample {
	rng := rand.New(rand.NewPCG(1, 2))
	var all []Sample
	for i := range 60 {
		all = append(all, Sample{"x": base*(0.95+rng.Float64()/10) + slope*float64(i), "other": 7})
	}
	return all
}

func TestCheck(t *testing.T) {
	slacks := map[string]Slack{"x": {Part: 0.1, Least: 10}, "other": {Least: 1}}
	for what, c := range map[string]struct {
		samples []Sample
		grown   int
	}{
		"steady":                     {series(1000, 0), 0},
		"a leak":                     {series(1000, 10), 1},
		"small leak from a low base": {series(20, 1), 1},
		"shrinking":                  {series(1000, -10), 0},
		"grown in the warm-up only":  {append(series(10, 20)[:20], series(400, 0)[:40]...), 0},
		"always zero":                {series(0, 0), 0},
	} {
		grown, err := Check(c.samples, slacks)
		if err != nil || len(grown) != c.grown {
			t.Errorf("%s: %v, error %v, want %d", what, grown, err, c.grown)
		}
	}
	if _, err := Check(series(1, 1)[:8], slacks); err == nil {
		t.Error("Check accepted 8 samples")
	}
}
