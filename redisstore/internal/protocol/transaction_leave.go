package protocol

import (
	"context"
	"strconv"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch/lease"
)

// Leave is leave.lua without the queue. Unlike join, it has no valid result after a conflict, so it
// keeps retrying.
func (t transactions) Leave(ctx context.Context, keys []string, l LeaveRequest) (r Reply, err error) {
	err = persist(ctx, func() error {
		r, err = t.leaveOnce(ctx, keys, l)
		return err
	})
	return r, err
}

func (t transactions) leaveOnce(ctx context.Context, keys []string, l LeaveRequest) (Reply, error) {
	var read *nameRead
	var queue *redis.StringSliceCmd
	var plan leavePlan
	err := t.run(ctx, optimisticTx{
		watch: watchedKeys(keys),
		read: func(pipe redis.Pipeliner) {
			read = readName(ctx, pipe, keys)
			queue = pipe.ZRange(ctx, keys[QueueKey], 0, maxNotified) // only for notifications, so it may be denied
		},
		decide: func() (func(redis.Pipeliner), error) {
			s, err := read.read()
			if err != nil {
				return nil, err
			}
			if _, several := parseSharedLock(s.Value); several && l.Broken() {
				return nil, errShares
			}
			plan = planLeave(s, l)
			if !plan.affectsWaiters && l.OnlyTicket != "" {
				return nil, nil
			}
			return func(pipe redis.Pipeliner) { plan.write(ctx, pipe, keys, l) }, nil
		},
	})
	if err != nil {
		return plan.reply, err
	}
	if l.Broken() && plan.reply.State == "held" {
		// Notify a holder that uses scripts. This is best effort.
		_ = t.client.Publish(ctx, l.News, brokenMessage(l.ID, keys[LockKey], l.SealText())).Err()
	}
	if plan.affectsWaiters {
		t.notify(ctx, keys, queue.Val(), notification{all: plan.sealFor > 0, sealed: plan.sealFor, text: l.SealText()})
	}
	return plan.reply, nil
}

// A leavePlan is the effect of a LeaveRequest on a name.
type leavePlan struct {
	reply          Reply
	releases       bool          // the claim holds the lock
	removesSeal    bool          // the claim removes the seal that it left
	sealFor        time.Duration // the duration of the seal to write, or 0
	affectsWaiters bool          // the lock or its seal changes
}

func planLeave(s nameState, l LeaveRequest) leavePlan {
	plan := leavePlan{reply: s.Reply}
	ticketMatches := l.OnlyTicket == "" || l.OnlyTicket == strconv.FormatUint(s.ticket(), 10)
	if s.holds(l.ID) && ticketMatches {
		plan.releases, plan.affectsWaiters, plan.sealFor = true, true, l.SealDuration(s.Left)
		r := &plan.reply
		r.State, r.Ticket, r.Lease = "held", s.ticket(), max(s.Left, 0)
		r.Taken, r.Value, r.Left = false, "", 0
		r.SealText = "" // any seal predates this holder
		return plan
	}
	sealNamesClaim := strings.HasPrefix(s.SealText, l.ID)
	plan.removesSeal = l.isByOwner() && s.SealText != "" && sealNamesClaim
	replacesSeal := l.OnlyTicket == "" && l.Seal.Follows(l.ID) && sealNamesClaim
	if replacesSeal {
		plan.sealFor = min(l.Seal.For, s.SealLeft)
	}
	plan.affectsWaiters = plan.removesSeal || replacesSeal
	return plan
}

func (p leavePlan) write(ctx context.Context, pipe redis.Pipeliner, keys []string, l LeaveRequest) {
	if p.releases {
		pipe.Del(ctx, keys[LockKey])
	}
	if p.removesSeal {
		pipe.Del(ctx, keys[SealedKey])
	}
	if p.sealFor > 0 {
		pipe.Set(ctx, keys[SealedKey], l.SealText(), p.sealFor)
	}
	needsTombstone := l.Tombstone == Always || (l.Tombstone == IfAbsent && !p.releases)
	if needsTombstone {
		pipe.Set(ctx, keys[TombstoneKey], "1", lease.Tombstone)
	}
}
