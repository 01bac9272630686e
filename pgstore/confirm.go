package pgstore

import "context"

// confirmingRead returns a rowReader that also confirms a grant to the claim id, if that is the first
// in the queue. The grant then needs no write, which would race with the last holder's next request.
func (t target) confirmingRead(id string) rowReader {
	decode := func(scan scan) (row, error) {
		var confirmed bool
		r, err := scanRow(rejectReadOnly)(func(dest ...any) error { return scan(append([]any{&confirmed}, dest...)...) })
		r.confirmed = confirmed
		return r, err
	}
	return func(ctx context.Context, q querier) (row, error) {
		return collectOne(ctx, q, decode, t.table.confirm, t.name, queuePrefix(id))
	}
}
