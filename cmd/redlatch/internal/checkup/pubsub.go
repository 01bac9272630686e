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

// pubsub is what became of one message to ourselves.
type pubsub struct {
	err      error // of the command that was refused
	heard    bool
	received int64 // by that many, says the server
	counted  int64 // who are subscribed, says the server
}

func tryPubSub(ctx context.Context, c *redis.Client, rights []redisstore.Right) (p pubsub) {
	i := slices.IndexFunc(rights, func(r redisstore.Right) bool { return r.Rule == "+subscribe" })
	if i < 0 {
		return p // plain mode does without
	}
	channel := rights[i].Call[1] + rand.Text()
	sub := c.Subscribe(ctx)
	defer sub.Close()
	if p.err = sub.Subscribe(ctx, channel); p.err != nil {
		return p
	}
	if _, p.err = sub.ReceiveTimeout(ctx, reachTimeout); p.err != nil { // that it is subscribed, or what is against it
		return p
	}
	counts, err := c.PubSubNumSub(ctx, channel).Result()
	p.counted = counts[channel]
	if p.err = err; err != nil {
		return p
	}
	if p.received, p.err = c.Publish(ctx, channel, "doctor").Result(); p.err != nil {
		return p
	}
	got, err := sub.ReceiveTimeout(ctx, reachTimeout)
	_, p.heard = got.(*redis.Message)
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
	polling    = "; waiters poll, every 50 to 150 ms"
	plainPolls = "it is not used: in plain mode waiters poll"
)

func checkPubSub(f *Facts) Finding {
	switch p := f.PubSub; {
	case f.Requirements.Plain:
		return ok(plainPolls)
	case f.Requirements.quorum():
		return ok("it is not used: on several servers waiters poll")
	case refused(p.err):
		return warn(f.Grants.fix("&", "+publish", "+subscribe", "+unsubscribe", "+pubsub|numsub"), "the server refuses it%s: %v", polling, p.err)
	case p.err != nil:
		return warn("", "it does not work%s: %v", polling, p.err)
	case !p.heard:
		return warn("connect to the server itself, and not through a proxy", "a message was published, and not heard within %v%s", reachTimeout, polling)
	case p.received == 0 || p.counted == 0: // more are others, who listen to all channels
		return warn("connect to the server itself, and not through a proxy",
			"of one subscriber PUBLISH says %d and PUBSUB NUMSUB %d: something between us and the server hides it%s", p.received, p.counted, polling)
	}
	return ok("a message comes through, and its one subscriber is counted")
}

// Shards is what comes of a message through a cluster, where each slot has channels of its own.
func Shards(ctx context.Context, c *redis.ClusterClient, rights []redisstore.Right) Finding {
	i := slices.IndexFunc(rights, func(r redisstore.Right) bool { return r.Rule == "+ssubscribe" })
	if i < 0 {
		return named(messages, ok(plainPolls))
	}
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	heard, err := tryShards(ctx, c, rights[i].Call[1]+rand.Text())
	switch {
	case redis.HasErrorPrefix(err, "unknown command"):
		return named(messages, warn("use Redis 7 or later", "this cluster has no sharded pub/sub%s", polling))
	case refused(err):
		return named(messages, warn("grant what redlatch doctor --acl prints", "the cluster refuses it%s: %v", polling, err))
	case err != nil:
		return named(messages, warn("", "it does not work%s: %v", polling, err))
	case !heard:
		return named(messages, warn("", "a message was published, and not heard within %v%s", reachTimeout, polling))
	}
	return named(messages, ok("a message comes through the channel of a slot"))
}

func tryShards(ctx context.Context, c *redis.ClusterClient, channel string) (heard bool, err error) {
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
	_, heard = got.(*redis.Message)
	return heard, err
}
