package register

import (
	"cmp"
	"context"
	"slices"

	"github.com/redlatch/redlatch/internal/vote"
	"github.com/redlatch/redlatch/lease"
)

// The servers of a quorum can have different seals in one slot: a server may have missed a write or
// a removal, or be the only one that a failed write reached.

// newest returns the highest version among the copies that may be on a majority, counting the
// servers that did not respond. If there is no such copy, it returns the highest of all.
func newest(read *vote.SealRead) (seal lease.Seal) {
	enough := vote.Majority(read.Servers) - (read.Servers - len(read.Copies))
	likely := false
	for _, c := range read.Copies {
		if !c.Seal.Closed() {
			continue
		}
		copyIsLikely := count(read, c.Seal) >= enough
		moreLikely := copyIsLikely && !likely
		equallyLikelyButNewer := copyIsLikely == likely && versionOf(c.Seal) > versionOf(seal)
		if moreLikely || equallyLikelyButNewer {
			seal, likely = c.Seal, copyIsLikely
		}
	}
	return seal
}

// count returns the number of servers that showed seal.
func count(read *vote.SealRead, seal lease.Seal) (n int) {
	for _, c := range read.Copies {
		if c.Seal.Closed() && c.Seal.Victim == seal.Victim {
			n++
		}
	}
	return n
}

// spread copies the version in s to other servers until a majority is known to have it. Until then
// it may be a failed write, which other clients need not see, so no update may build on it.
func spread(ctx context.Context, s slot) error {
	read := &s.read
	if read.Servers == 0 || s.version <= damagedVersion {
		return nil
	}
	missing, failure := vote.Majority(read.Servers)-count(read, s.seal), errContended
	slices.SortStableFunc(read.Copies, func(a, b vote.Copy) int { return cmp.Compare(versionOf(a.Seal), versionOf(b.Seal)) })
	for _, c := range read.Copies {
		if missing <= 0 || versionOf(c.Seal) >= s.version {
			break
		}
		if err := overwrite(ctx, c, read.Name, s.seal); err == nil {
			missing--
		} else {
			failure = err
		}
	}
	if missing > 0 {
		return failure
	}
	return nil
}

// overwrite replaces one server's copy with seal.
func overwrite(ctx context.Context, c vote.Copy, name string, seal lease.Seal) error {
	ctx, cancel := context.WithTimeout(ctx, writerTTL)
	defer cancel()
	if err := unseal(ctx, c.Store, name, c.Seal); err != nil {
		return err
	}
	return sealIf(ctx, c.Store, name, 0, seal, nil)
}

// nextVersion returns the lowest version that may follow s, and the ticket to propose for it.
//
// Versions follow the clock, so that they keep increasing after a deletion or data loss. On a quorum,
// a version is also its writer's ticket. A majority has recorded that ticket, so later versions rank
// above this one even if its write fails.
func nextVersion(s slot) (version, proposed uint64) {
	last := max(s.version, damagedVersion)
	for _, c := range s.read.Copies {
		last = max(last, c.Last)
	}
	version = lease.NextTicket(last, 0, 0, s.Now)
	if s.read.Servers > 0 {
		proposed = version
	}
	return version, proposed
}

// versionOf returns the version in a slot's seal, or 0 if there is no seal.
func versionOf(seal lease.Seal) uint64 {
	if !seal.Closed() {
		return 0
	}
	version, _ := parse(seal.Value)
	return version
}
