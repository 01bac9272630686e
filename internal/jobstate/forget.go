package jobstate

import (
	"cmp"
	"context"
	"strings"

	"github.com/redlatch/redlatch/internal/register"
)

// Forget deletes the history and expectation of a job, or of all jobs under a prefix that ends in
// "/", even if they are unreadable. It returns how many it deleted, also after an error. A job's
// next recorded run starts a new history.
func (s *Store) Forget(ctx context.Context, pattern string) (deleted int, err error) {
	if err := CheckPattern(pattern); err != nil {
		return 0, err
	}
	records, prefix := []string{s.historyRecord(pattern)}, ""
	if strings.HasSuffix(pattern, "/") {
		prefix = pattern
		records, err = s.listHistories(ctx, prefix)
	}
	forget := func(record string) (*string, error) {
		v, err := s.read(ctx, s.shared, record)
		if err != nil || v.Text == "" {
			return nil, err
		}
		if h, _ := decode[storedHistory](record, v.Text); strings.HasPrefix(record, hashedHistory) && !strings.HasPrefix(h.Job, prefix) {
			return nil, nil
		}
		return &record, s.access(ctx, record, writeTimeout, func(ctx context.Context, name string) error {
			return register.Register{Store: s.shared, Name: name}.Delete(ctx)
		})
	}
	readEach(records, forget, func(_ *string, failed error) bool {
		if err = cmp.Or(err, failed); failed == nil {
			deleted++
		}
		return true
	})
	return deleted, err
}
