package runner

import (
	"testing"
	"time"
)

func TestDefaultGraceShrinksToFitTTL(t *testing.T) {
	t.Parallel()
	for ttl, want := range map[time.Duration]time.Duration{
		3 * time.Second: 0, 10 * time.Second: 2333 * time.Millisecond, 18 * time.Second: 5 * time.Second, time.Hour: 5 * time.Second,
	} {
		o := NewOptions()
		o.TTL = ttl
		if err := o.validate(func(string) bool { return false }); err != nil || o.grace != want {
			t.Errorf("TTL %v: grace = %v, %v; want %v", ttl, o.grace, err, want)
		}
	}
}
