package redisstore

import (
	"slices"
	"strconv"
	"strings"

	"github.com/redlatch/redlatch/redisstore/internal/protocol"
)

// Right is an ACL permission that a store needs.
type Right struct {
	Rule    string   // in ACL SETUSER syntax: "+get", "~lock:*", "&lock:*"
	Without string   // the consequence of denying it; "" if it is required
	Call    []string // a sample command for ACL DRYRUN, not to be executed; nil for a pattern
}

// need is a group of rules and the consequence of denying them.
type need struct{ without, rules string }

const (
	withoutPush     = "waiters poll"
	withoutWait     = "failovers are unprotected"
	withoutNames    = "Names lists nothing"
	withoutRedisson = "a conflicting Redisson lock is not identified"
)

var (
	scriptNeeds = []need{
		{"", "+eval +evalsha +get +mget +set +del +exists +pexpire +pttl +time"},
		{"", "+zadd +zrem +zscore +zcard +zrank +zrange +hget +hset +hdel +hkeys +hlen +hgetall"},
		{withoutPush, "+publish +subscribe +unsubscribe +pubsub|numsub"},
		{"", "+ping"},
		{"connections use an older protocol", "+hello"},
		{"failovers are unprotected, locks are not restored, evictions go unnoticed, and the server cannot vote in a quorum", "+info"},
		{withoutNames, "+sadd +srem +sscan +zrangebyscore +zremrangebyscore"},
		{withoutRedisson, "+hscan"},
	}
	plainNeeds = []need{
		{"", "+multi +exec +watch +unwatch +get +set +del +exists +pexpire +pttl +time"},
		{"", "+ping"},
		{"connections use an older protocol", "+hello"},
		{"evictions go unnoticed, and the server cannot vote in a quorum", "+info"},
		{"Inspect fails", "+zrange +hgetall"},
		{withoutNames, "+sadd +srem +sscan +zadd +zrangebyscore +zremrangebyscore"},
		{withoutRedisson, "+hscan"},
	}
)

// calls has a sample call of each command. Store.call replaces the placeholders for keys and
// channels.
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

// Rights returns the minimum permissions for all of the Store's features, in ACL rule order.
func (s *Store) Rights() []Right { return s.rights(scriptNeeds, true) }

// Rights returns the minimum permissions for all of the Plain's features.
func (p *Plain) Rights() []Right { return p.rights(plainNeeds, false) }

func (s *Store) rights(needs []need, channels bool) []Right {
	pattern := s.keys.pattern()
	all := []Right{{Rule: "~" + pattern}}
	if channels {
		// A reset user may have all channels, and Redis 6.2 then rejects further patterns.
		all = append(all, Right{Rule: "resetchannels", Without: withoutPush}, Right{Rule: "&" + pattern, Without: withoutPush})
	}
	if channels && protocol.ClusterOf(s.client) != nil {
		needs = append(slices.Clone(needs), need{withoutPush, "+spublish +ssubscribe +sunsubscribe +pubsub|shardnumsub"})
	}
	for _, n := range needs {
		for rule := range strings.FieldsSeq(n.rules) {
			all = append(all, Right{Rule: rule, Without: n.without, Call: s.call(rule)})
		}
	}
	if s.opts.Scan {
		all = append(all, Right{Rule: "+scan", Without: withoutNames, Call: []string{"SCAN", "0"}})
	}
	if s.guardsFailovers() {
		wait := Right{Rule: "+wait", Call: []string{"WAIT", "1", "1"}}
		if !s.opts.requiresReplicas() {
			wait.Without = withoutWait
		}
		all = append(all, wait)
	}
	if s.opts.Replicas == AllReplicas { // INFO counts the replicas
		for i := range all {
			if all[i].Rule == "+info" {
				all[i].Without = ""
			}
		}
	}
	if c := s.kind.Single; c != nil && c.Options().DB != 0 {
		all = append(all, Right{Rule: "+select", Call: []string{"SELECT", strconv.Itoa(c.Options().DB)}})
	}
	if protocol.ClusterOf(s.client) != nil {
		for _, call := range []string{"CLUSTER SLOTS", "CLUSTER SHARDS", "COMMAND"} { // for routing
			words := strings.Fields(call)
			all = append(all, Right{Rule: "+" + strings.ToLower(strings.Join(words, "|")), Call: words})
		}
		all = append(all, Right{Rule: "+asking", Without: "locks in a migrating slot cannot be renewed", Call: []string{"ASKING"}})
		if s.guardsFailovers() && !s.opts.requiresReplicas() {
			all = append(all, Right{Rule: "+cluster|nodes", Without: "a replica that hangs ends holds, and stops locking for longer", Call: []string{"CLUSTER", "NODES"}})
		}
	}
	return all
}

// call returns the sample call for a rule. Its name has no hash tag, so its auxiliary keys also
// reveal a key pattern that is too narrow.
func (s *Store) call(rule string) []string {
	keys := s.keys.keys("n", "")
	words := strings.Fields(calls[rule])
	for i, word := range words[1:] {
		switch word {
		case "LOCK":
			word = keys[protocol.LockKey]
		case "QUEUE":
			word = keys[protocol.QueueKey]
		case "ABOUT":
			word = keys[protocol.WaitersKey]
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

// pattern returns an ACL pattern that matches all keys and channels.
func (k keyspace) pattern() string { return escapeGlob(k.head()) + "*" }

// escapeGlob escapes a key prefix for use in a pattern. Spaces, which ACL patterns cannot contain, and
// quotes, which a command line would interpret, become wildcards.
func escapeGlob(head string) string {
	return strings.NewReplacer(`\`, `\\`, "*", `\*`, "?", `\?`, "[", `\[`, " ", "?", `"`, "?", "'", "?").Replace(head)
}
