//go:build unix

package history

import "fmt"

// share is a claim's weight and the lock's capacity. The zero value is exclusive. Readers use a
// very large capacity.
type share struct {
	weight, capacity int // capacity 0: exclusive
}

// Share returns the Note of a Want record for a shared claim.
func Share(weight, capacity int) string { return fmt.Sprintf("%d of %d", weight, capacity) }

// read parses the Note of a Want record.
func (s *share) read(note string) error {
	if note == "" {
		return nil
	}
	if _, err := fmt.Sscanf(note, "%d of %d", &s.weight, &s.capacity); err != nil || s.weight < 1 || s.weight > s.capacity {
		return fmt.Errorf("invalid share %q", note)
	}
	return nil
}

// fits reports whether the two claims alone may overlap.
func (s share) fits(o share) bool {
	return s.capacity > 0 && o.capacity > 0 && s.weight+o.weight <= s.capacity
}
