package redisstore

import (
	"slices"
	"strconv"
	"strings"

	"github.com/redis/go-redis/v9"
)

// Right is one thing that a user of the server must be allowed to do.
type Right struct {
	Rule    string   // as ACL SETUSER takes it: "+get", "~lock:*", "&lock:*"
	Without string   // what there is not without it; "" means that it is the locks themselves
	Call    []string // a call that it takes this right for, to ask about and not to make; nil of a pattern
}

// need is some commands and what there is not without them.
type need struct{ without, rules string }

const (
	withoutPush  = "waiters poll"
	withoutNames = "Names lists nothing"
	withoutWhose = "a lock of Redisson's that is in the way is not named"
)

var (
	scriptNeeds = []need{
		{"", "+eval +evalsha +get +mget +set +del +exists +pexpire +pttl +time"},
		{"", "+zadd +zrem +zscore +zcard +zrank +zrange +hget +hset +hdel +hkeys +hlen +hgetall"},
		{withoutPush, "+publish +subscribe +unsubscribe +pubsub|numsub"},
		{"", "+ping"},
		{"connections speak an older protocol", "+hello"},
		{"another server, or one started anew, is noticed late, and a quorum gives it no vote", "+info"},
		{withoutNames, "+sadd +srem +sscan +zrangebyscore +zremrangebyscore"},
		{withoutWhose, "+hscan"},
	}
	plainNeeds = []need{
		{"", "+multi +exec +watch +unwatch +get +set +del +exists +pexpire +pttl +time"},
		{"", "+ping"},
		{"connections speak an older protocol", "+hello"},
		{"a quorum gives the server no vote", "+info"},
		{"Inspect says nothing", "+zrange +hgetall"},
		{withoutNames, "+sadd +srem +sscan +zadd +zrangebyscore +zremrangebyscore"},
		{withoutWhose, "+hscan"},
	}
)

// calls has for each command a call of it as it is made here. What stands in capitals behind
// the command is a key of a name, of all of them, or a channel.
var calls = map[string]string{
	"+eval":               "EVAL return(1) 1 LOCK",
	"+evalsha":            "EVALSHA 0000000000000000000000000000000000000000 1 LOCK",
	"+get":                "GET LOCK",
	"+mget":               "MGET LOCK",
	"+set":                "SET LOCK x PX 1",
	"+del":                "DEL LOCK",
	"+exists":             "EXISTS LOCK",
	"+pexpire":            "PEXPIRE LOCK 1",
	"+pttl":               "PTTL LOCK",
	"+time":               "TIME",
	"+zadd":               "ZADD QUEUE 1 x",
	"+zrem":               "ZREM QUEUE x",
	"+zscore":             "ZSCORE QUEUE x",
	"+zcard":              "ZCARD QUEUE",
	"+zrank":              "ZRANK QUEUE x",
	"+zrange":             "ZRANGE QUEUE 0 -1",
	"+hget":               "HGET ABOUT x",
	"+hset":               "HSET ABOUT x y",
	"+hdel":               "HDEL ABOUT x",
	"+hkeys":              "HKEYS ABOUT",
	"+hlen":               "HLEN ABOUT",
	"+hgetall":            "HGETALL ABOUT",
	"+hscan":              "HSCAN LOCK 0",
	"+publish":            "PUBLISH CHANNEL x",
	"+subscribe":          "SUBSCRIBE CHANNEL",
	"+unsubscribe":        "UNSUBSCRIBE CHANNEL",
	"+pubsub|numsub":      "PUBSUB NUMSUB CHANNEL",
	"+spublish":           "SPUBLISH SHARD x",
	"+ssubscribe":         "SSUBSCRIBE SHARD",
	"+sunsubscribe":       "SUNSUBSCRIBE SHARD",
	"+pubsub|shardnumsub": "PUBSUB SHARDNUMSUB SHARD",
	"+ping":               "PING",
	"+hello":              "HELLO",
	"+info":               "INFO server",
	"+sadd":               "SADD RECORD x",
	"+srem":               "SREM RECORD x",
	"+sscan":              "SSCAN RECORD 0",
	"+zrangebyscore":      "ZRANGEBYSCORE INDEX 0 1",
	"+zremrangebyscore":   "ZREMRANGEBYSCORE INDEX 0 1",
	"+multi":              "MULTI",
	"+exec":               "EXEC",
	"+watch":              "WATCH LOCK",
	"+unwatch":            "UNWATCH",
}

// Rights are the least that an ACL user of the server needs to do all that a Store does, in
// the order in which an ACL rule has them.
func (s *Store) Rights() []Right { return s.rights(scriptNeeds, true) }

// Rights are the least that an ACL user of the server needs to do all that a Plain does.
func (p *Plain) Rights() []Right { return p.rights(plainNeeds, false) }

func (s *Store) rights(needs []need, channels bool) []Right {
	pattern := s.keys.pattern()
	all := []Right{{Rule: "~" + pattern}}
	if channels {
		// Redis 6.2 and 7 give a user that was reset all channels, and 6.2 takes no pattern beside that one.
		all = append(all, Right{Rule: "resetchannels", Without: withoutPush}, Right{Rule: "&" + pattern, Without: withoutPush})
	}
	if channels && clusterOf(s.client) != nil {
		needs = append(slices.Clone(needs), need{withoutPush, "+spublish +ssubscribe +sunsubscribe +pubsub|shardnumsub"})
	}
	for _, n := range needs {
		for rule := range strings.FieldsSeq(n.rules) {
			all = append(all, Right{rule, n.without, s.call(rule)})
		}
	}
	if s.opts.Scan {
		all = append(all, Right{Rule: "+scan", Without: withoutNames, Call: []string{"SCAN", "0"}})
	}
	if s.opts.Replicas != 0 {
		all = append(all, Right{Rule: "+wait", Call: []string{"WAIT", "1", "1"}})
	}
	if s.opts.Replicas == AllReplicas { // which INFO counts
		for i := range all {
			if all[i].Rule == "+info" {
				all[i].Without = ""
			}
		}
	}
	switch c := s.client.(type) {
	case *redis.Client:
		if db := c.Options().DB; db != 0 {
			all = append(all, Right{Rule: "+select", Call: []string{"SELECT", strconv.Itoa(db)}})
		}
	case *redis.ClusterClient:
		for _, call := range []string{"CLUSTER SLOTS", "CLUSTER SHARDS", "COMMAND"} { // for routing
			words := strings.Fields(call)
			all = append(all, Right{Rule: "+" + strings.ToLower(strings.Join(words, "|")), Call: words})
		}
		all = append(all, Right{Rule: "+asking", Without: "locks in a migrating slot cannot be renewed", Call: []string{"ASKING"}})
	}
	return all
}

// call is the call that a right is for, on the keys of a name whose further keys are not
// where the pattern of a longer prefix would let them be.
func (s *Store) call(rule string) []string {
	keys := s.keys.keys("n", "")
	words := strings.Fields(calls[rule])
	for i, word := range words[1:] {
		switch word {
		case "LOCK":
			word = keys[lockKey]
		case "QUEUE":
			word = keys[queueKey]
		case "ABOUT":
			word = keys[aboutKey]
		case "INDEX":
			word = s.keys.index()
		case "RECORD":
			word = s.keys.record(s.process)
		case "CHANNEL":
			word = s.keys.channel(s.process)
		case "SHARD":
			word = s.keys.shardChannel(slot(s.keys.lock("n")), s.process)
		}
		words[1+i] = word
	}
	return words
}

// pattern fits all keys and channels.
func (k keyspace) pattern() string { return globbed(k.head()) + "*" }

// globbed is what keys begin with as an ACL pattern that fits it. A pattern cannot have spaces
// in it, and a quote would be the client's where the rule is typed: those fit any character.
func globbed(head string) string {
	return strings.NewReplacer(`\`, `\\`, "*", `\*`, "?", `\?`, "[", `\[`, " ", "?", `"`, "?", "'", "?").Replace(head)
}
