package checkup

import (
	"cmp"
	"context"
	_ "embed"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/redisstore"
)

// grants describes the user's permissions.
type grants struct {
	User    string
	Missing []redisstore.Right
	Absent  []redisstore.Right // commands that the server does not support
	Err     error              // why the permissions could not be determined
	Managed bool               // ACL or CONFIG is disabled, as on hosted services
	wanted  []redisstore.Right
}

// allDatabases grants access to every database. Only Valkey 9.1 and later have this rule, so it is
// not among a Store's Rights, and is suggested only when the server denies the database.
const allDatabases = "alldbs"

// fix returns the commands that grant and persist those of the given rules that the store needs. A
// one-character rule matches by prefix. allDatabases is included whenever it is missing, because no
// other permission works without it.
func (g grants) fix(rules ...string) string {
	var words []string
	for _, r := range g.wanted {
		requested := slices.ContainsFunc(rules, func(rule string) bool {
			matchesPrefix := len(rule) == 1 && strings.HasPrefix(r.Rule, rule)
			return r.Rule == rule || matchesPrefix
		})
		if requested || r.Rule == allDatabases {
			words = append(words, r.Rule)
		}
	}
	if g.Managed {
		return "in the provider's console or in redis.conf, grant user " + g.User + " " + strings.Join(words, " ")
	}
	return strings.Join(append([]string{"ACL", "SETUSER", g.User}, words...), " ") + ", and ACL SAVE or CONFIG REWRITE"
}

// A verdict says whether a command is allowed, or why not.
type verdict uint8

const (
	allowed verdict = iota
	commandDenied
	keyDenied
	channelDenied
	databaseDenied
	noCommand // the server has no such command
)

// A permissionProbe checks commands without running them, or fails if it cannot be used. There are
// several probes because each needs different permissions itself.
type permissionProbe func(ctx context.Context, c *redis.Client, calls [][]string) ([]verdict, error)

func gatherGrants(ctx context.Context, c *redis.Client, rights []redisstore.Right) grants {
	g := grants{User: lease.Printable(userOf(c)), wanted: rights}
	var asked []redisstore.Right
	var calls [][]string
	for _, r := range rights {
		if r.Call != nil {
			asked, calls = append(asked, r), append(calls, r.Call)
		}
	}
	byScript := func(ctx context.Context, c *redis.Client, calls [][]string) ([]verdict, error) {
		return probeByScript(ctx, c, rights, calls)
	}
	for i, ask := range []permissionProbe{dryRun, byScript, probeByTransaction} {
		verdicts, err := ask(ctx, c, calls)
		if i == 0 {
			g.Managed = disabled(err)
		}
		if err != nil {
			if v, _ := parseDenial(err.Error()); v == databaseDenied { // applies to all commands
				verdicts, err = []verdict{v}, nil
			}
		}
		g.Err = err
		if err == nil {
			g.record(asked, verdicts)
			break
		}
	}
	return g
}

func userOf(c *redis.Client) string { return cmp.Or(c.Options().Username, "default") }

func (g *grants) record(asked []redisstore.Right, verdicts []verdict) {
	lacks := make(map[string]bool)
	for i, v := range verdicts {
		switch v {
		case commandDenied:
			lacks[asked[i].Rule] = true
		case keyDenied:
			lacks["~"] = true
		case channelDenied:
			lacks["&"] = true
		case databaseDenied:
			lacks[allDatabases] = true
		case noCommand:
			g.Absent = append(g.Absent, asked[i])
		}
	}
	if lacks[allDatabases] {
		g.wanted = append(slices.Clip(g.wanted), redisstore.Right{Rule: allDatabases})
	}
	for _, r := range g.wanted {
		lacksKind := r.Call == nil && lacks[r.Rule[:1]] // a pattern of keys or channels
		if lacks[r.Rule] || lacksKind {
			g.Missing = append(g.Missing, r)
		}
	}
}

// parseDenial classifies the server's message about a denied command.
func parseDenial(reply string) (v verdict, known bool) {
	switch {
	case strings.HasPrefix(reply, "ERR Command") && strings.HasSuffix(reply, "not found"), strings.HasPrefix(reply, "ERR unknown command"),
		strings.HasPrefix(reply, "ERR unknown subcommand"):
		return noCommand, true
	case !strings.Contains(strings.ToLower(reply), "no permissions"):
		return 0, false
	case strings.Contains(reply, " to run the "):
		return commandDenied, true
	case strings.Contains(reply, " access database"):
		return databaseDenied, true
	case strings.HasSuffix(reply, "channel"), strings.Contains(reply, "the channels"):
		return channelDenied, true
	}
	return keyDenied, true
}

// dryRun uses ACL DRYRUN, which requires Redis 7 and administrative permissions.
func dryRun(ctx context.Context, c *redis.Client, calls [][]string) ([]verdict, error) {
	pipe := c.Pipeline()
	var replies []*redis.Cmd
	for _, call := range calls {
		replies = append(replies, pipe.Do(ctx, words("ACL", append([]string{"DRYRUN", userOf(c)}, call...)...)...))
	}
	if _, err := pipe.Exec(ctx); err != nil && refused(err) {
		return nil, err
	}
	verdicts := make([]verdict, len(calls))
	for i, r := range replies {
		reply, err := r.Text()
		if err != nil {
			reply = err.Error()
		}
		if reply == "OK" {
			continue
		}
		v, known := parseDenial(reply)
		if !known {
			return nil, errors.New(reply)
		}
		verdicts[i] = v
	}
	return verdicts, nil
}

//go:embed allowed.lua
var allowedText string

// probeByScript uses redis.acl_check_cmd, which any user's script can call since Redis 7.
func probeByScript(ctx context.Context, c *redis.Client, rights []redisstore.Right, calls [][]string) ([]verdict, error) {
	var args []any
	for _, call := range calls {
		args = append(args, len(call))
		args = append(args, words(call[0], call[1:]...)...)
	}
	answers, err := eval(ctx, c, rights, allowedText, args...).StringSlice()
	if err != nil {
		return nil, err
	}
	if len(answers) != len(calls) {
		return nil, errors.New("the server's scripts cannot check permissions")
	}
	verdicts := make([]verdict, len(calls))
	for i, answer := range answers {
		switch {
		case answer == "yes":
		case answer == "absent":
			verdicts[i] = noCommand
		case answer == "no":
			verdicts[i] = commandDenied
		case slices.Contains([]string{"PUBLISH", "SUBSCRIBE", "SPUBLISH", "SSUBSCRIBE", "SUNSUBSCRIBE"}, calls[i][0]):
			verdicts[i] = channelDenied
		default:
			verdicts[i] = keyDenied
		}
	}
	return verdicts, nil
}

// probeByTransaction queues the commands in a transaction, which checks their permissions, and then
// disconnects instead of executing it. Commands that cannot be queued are sent before MULTI.
func probeByTransaction(ctx context.Context, c *redis.Client, calls [][]string) (verdicts []verdict, err error) {
	// If the server rejected MULTI, the pipeline below would run the commands on a real lock's keys.
	withConnection(c, func(c *redis.Client) { err = c.Do(ctx, "multi").Err() })
	if err != nil {
		return nil, err
	}
	withConnection(c, func(c *redis.Client) {
		pipe := c.Pipeline()
		replies := make([]*redis.Cmd, len(calls))
		ask := func(inside bool) {
			for i, call := range calls {
				if inside != (call[0] == "EXEC" || call[0] == "WATCH") {
					replies[i] = pipe.Do(ctx, words(call[0], call[1:]...)...)
				}
			}
		}
		ask(false)
		multi := pipe.Do(ctx, "multi")
		ask(true)
		_, _ = pipe.Exec(ctx) // each has its own error
		err = multi.Err()
		for _, r := range replies {
			v := allowed
			if r.Err() != nil { // other errors, such as EXEC without MULTI, imply permission
				v, _ = parseDenial(r.Err().Error())
			}
			verdicts = append(verdicts, v)
		}
	})
	return verdicts, err
}

func words(first string, more ...string) []any {
	all := []any{first}
	for _, word := range more {
		all = append(all, word)
	}
	return all
}

func checkGrants(f *Facts) Finding {
	g := f.Grants
	if g.Err != nil {
		fix := "ACL SETUSER " + g.User + " +acl|dryrun"
		if g.Managed {
			fix = "compare them in the provider's console with the output of redlatch doctor --acl"
		}
		return unknown(fix, "cannot determine the permissions of user %s: %v", g.User, g.Err)
	}
	required := func(r redisstore.Right) bool { return r.Without == "" }
	switch {
	case slices.ContainsFunc(g.Absent, required):
		return fail("", "the server has no %s", formatRights(g.Absent))
	case len(g.Missing) > 0:
	case len(g.Absent) > 0: // optional commands that an older server lacks
		return ok("user %s has all required permissions; the server has no %s", g.User, formatRights(g.Absent))
	default:
		return ok("user %s has all required permissions", g.User)
	}
	var rules []string
	for _, r := range g.Missing {
		rules = append(rules, r.Rule)
	}
	fix := g.fix(rules...)
	if slices.ContainsFunc(g.Missing, required) {
		return fail(fix, "user %s lacks %s, which locking requires", g.User, formatRights(g.Missing))
	}
	return warn(fix, "user %s lacks %s", g.User, formatRights(g.Missing))
}

// formatRights lists rules, following each group with the consequence of lacking it.
func formatRights(rights []redisstore.Right) string {
	var b strings.Builder
	for i, r := range rights {
		if b.Len() > 0 {
			b.WriteString(" ")
		}
		b.WriteString(r.Rule)
		if last := i == len(rights)-1 || rights[i+1].Without != r.Without; last && r.Without != "" {
			fmt.Fprintf(&b, " (without: %s)", r.Without)
		}
	}
	return b.String()
}
