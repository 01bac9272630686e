package checkup

import (
	"context"
	"crypto/rand"
	"errors"
	"slices"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch/redisstore"
)

const messages = "pubsub"

// pubsub is the result of publishing a test message to doctor's own subscription.
type pubsub struct {
	err       error // from the first command that failed
	delivered bool
	received  int64 // the result of PUBLISH
	counted   int64 // the result of PUBSUB NUMSUB
}

func tryPubSub(ctx context.Context, c *redis.Client, rights []redisstore.Right) (p pubsub) {
	i := slices.IndexFunc(rights, func(r redisstore.Right) bool { return r.Rule == "+subscribe" })
	if i < 0 {
		return p // plain mode does not use pub/sub
	}
	channel := rights[i].Call[1] + rand.Text()
	sub := c.Subscribe(ctx)
	defer sub.Close()
	p.err = sub.Subscribe(ctx, channel)
	if p.err != nil {
		return p
	}
	_, p.err = sub.ReceiveTimeout(ctx, reachTimeout)
	if p.err != nil { // the confirmation, or an error
		return p
	}
	counts, err := c.PubSubNumSub(ctx, channel).Result()
	p.counted = counts[channel]
	p.err = err
	if err != nil {
		return p
	}
	p.received, p.err = c.Publish(ctx, channel, "doctor").Result()
	if p.err != nil {
		return p
	}
	got, err := sub.ReceiveTimeout(ctx, reachTimeout)
	_, p.delivered = got.(*redis.Message)
	if err != nil && !timedOut(err) {
		p.err = err
	}
	return p
}

func timedOut(err error) bool {
	var t interface{ Timeout() bool }
	return errors.As(err, &t) && t.Timeout()
}

const (
	polling    = "; waiters poll every 50 to 150 ms"
	plainPolls = "not used: waiters poll in plain mode"
)

func checkPubSub(f *Facts) Finding {
	switch p := f.PubSub; {
	case f.Requirements.Plain:
		return ok(plainPolls)
	case refused(p.err):
		return warn(f.Grants.fix("&", "+publish", "+subscribe", "+unsubscribe", "+pubsub|numsub"), "the server rejects pub/sub%s: %v", polling, p.err)
	case p.err != nil:
		return warn("", "pub/sub failed%s: %v", polling, p.err)
	case !p.delivered:
		return warn("connect directly instead of through a proxy", "a published message was not received within %v%s", reachTimeout, polling)
	case p.received == 0 || p.counted == 0: // pattern subscribers can raise the count above 1
		return warn("connect directly instead of through a proxy",
			"with one subscriber, PUBLISH reports %d and PUBSUB NUMSUB %d: a proxy hides subscribers%s", p.received, p.counted, polling)
	}
	return ok("a test message was delivered, and its subscriber was counted")
}

// Shards checks a cluster's sharded pub/sub with a test message.
func Shards(ctx context.Context, c *redis.ClusterClient, rights []redisstore.Right) Finding {
	i := slices.IndexFunc(rights, func(r redisstore.Right) bool { return r.Rule == "+ssubscribe" })
	if i < 0 {
		return named(messages, ok(plainPolls))
	}
	ctx, cancel := context.WithTimeout(ctx, gatherTimeout)
	defer cancel()
	delivered, err := tryShards(ctx, c, rights[i].Call[1]+rand.Text())
	switch {
	case redis.HasErrorPrefix(err, "unknown command"):
		return named(messages, warn("use Redis 7 or later", "this cluster has no sharded pub/sub%s", polling))
	case refused(err):
		return named(messages, warn("grant the permissions that redlatch doctor --acl prints", "the cluster rejects pub/sub%s: %v", polling, err))
	case err != nil:
		return named(messages, warn("", "pub/sub failed%s: %v", polling, err))
	case !delivered:
		return named(messages, warn("", "a published message was not received within %v%s", reachTimeout, polling))
	}
	return named(messages, ok("a test message was delivered on a shard channel"))
}

func tryShards(ctx context.Context, c *redis.ClusterClient, channel string) (delivered bool, err error) {
	sub := c.SSubscribe(ctx, channel)
	defer sub.Close()
	if _, err := sub.ReceiveTimeout(ctx, reachTimeout); err != nil {
		return false, err
	}
	if err := c.SPublish(ctx, channel, "doctor").Err(); err != nil {
		return false, err
	}
	got, err := sub.ReceiveTimeout(ctx, reachTimeout)
	if timedOut(err) {
		err = nil
	}
	_, delivered = got.(*redis.Message)
	return delivered, err
}
