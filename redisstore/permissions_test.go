//go:build unix

package redisstore

import (
	"errors"
	"fmt"
	"net"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/redisstore/internal/protocol"
)

func as(t *testing.T, server *servertest.RedisServer, user string, rights ...string) *Store {
	t.Helper()
	mustDo(t, server, append([]string{"ACL", "SETUSER", user, "reset", "on", ">secret"}, rights...)...)
	return storeWith(t, &redis.Options{Addr: server.Addr(), Username: user, Password: "secret"}, Options{})
}

// needed returns the ACL rules for a Store with the options.
func needed(t *testing.T, o Options) []string {
	t.Helper()
	s, err := New(clientOf(t, &redis.Options{}), o)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	return rules(s.Rights())
}

// neededOnACluster returns the additional rules for a cluster.
func neededOnACluster(t *testing.T) (auxKey []string) {
	t.Helper()
	client := redis.NewClusterClient(&redis.ClusterOptions{Addrs: []string{"127.0.0.1:1"}})
	defer client.Close()
	s, err := New(client, Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	one := needed(t, Options{})
	return slices.DeleteFunc(rules(s.Rights()), func(rule string) bool { return slices.Contains(one, rule) })
}

func rules(rights []Right) []string {
	var rules []string
	for _, r := range rights {
		rules = append(rules, r.Rule)
	}
	return rules
}

func TestPermissionsAreDocumented(t *testing.T) {
	t.Parallel()
	for _, d := range []struct {
		file, user string
		rules      []string
	}{{"store.go", "locker", needed(t, Options{})}, {"plain.go", "plain", plainRights(t)}} {
		text, err := os.ReadFile(d.file)
		if err != nil {
			t.Fatal(err)
		}
		_, rest, _ := strings.Cut(string(text), "ACL SETUSER "+d.user+" reset on >PASSWORD ")
		list, _, _ := strings.Cut(rest, "//\n")
		if got := strings.Fields(strings.ReplaceAll(list, "//", "")); !slices.Equal(got, d.rules) {
			t.Errorf("%s documents %q, want %q", d.file, got, d.rules)
		}
	}
}

// Redis 6.2 gives a new user all channels and then rejects channel patterns.
func TestPermissionsWithAllChannelsByDefault(t *testing.T) {
	t.Parallel()
	s := as(t, serve(t, "--acl-pubsub-default", "allchannels"), "locker", needed(t, Options{})...)
	join(t, s, "n", claim(long), lease.Held)
}

func TestClusterPermissionsAreDocumented(t *testing.T) {
	t.Parallel()
	text, err := os.ReadFile("store.go")
	if err != nil {
		t.Fatal(err)
	}
	if said := "// " + strings.Join(neededOnACluster(t), " ") + ".\n"; !strings.Contains(string(text), said) {
		t.Errorf("store.go does not mention %q", said)
	}
}

// They include the permissions for notifications.
func TestClusterPermissionsSuffice(t *testing.T) {
	t.Parallel()
	cluster := sharedCluster(t)
	name := ownName()
	for _, node := range cluster.Nodes {
		as(t, node, "locker", append(needed(t, Options{}), neededOnACluster(t)...)...)
	}
	s := storeOver(t, clusterClient(t, cluster, "locker", "secret"), Options{})
	first, second := claim(long), claim(long)
	held := join(t, s, name, first, lease.Held)
	join(t, s, name, second, lease.Waiting)
	if !markedForNotification(t, cluster, s, name, second.ID) {
		t.Error("the waiter polls")
	}
	if _, err := s.Leave(t.Context(), name, first.ID, held.Ticket, lease.Seal{}); err != nil {
		t.Error(err)
	}
	st, err := s.Wait(t.Context(), name, second.ID, 0)
	for err == nil && st.State == lease.Waiting {
		st, err = s.Wait(t.Context(), name, second.ID, st.Rev)
	}
	if err != nil || st.State != lease.Held {
		t.Errorf("%+v, %v", st, err)
	}
}

// For any prefix, the rules allow the Store's keys and deny others.
func TestPermissionsForAnyPrefix(t *testing.T) {
	t.Parallel()
	server := serve(t)
	for _, text := range []string{
		"{name}", "app:{name}", "a*b:{name}", "a?b:{name}", "a[b]:{name}", `a\b:{name}`, "a b:{name}", `a"b:{name}`, "a'b:{name}", "{tag}{name}", "ä:{name}",
		"app:{name}:lock", "app:{{name}}:lock",
	} {
		o := Options{KeyTemplate: text}
		as(t, server, "u", needed(t, o)...)
		s := storeWith(t, &redis.Options{Addr: server.Addr(), Username: "u", Password: "secret"}, o)
		c := claim(time.Second)
		join(t, s, "n", c, lease.Held)
		leave(t, s, "n", c.ID)
		mustDo(t, server, "SET", "beside", "x", "PX", "60000")
		if err := s.client.Get(t.Context(), "beside").Err(); text != "{name}" && !redis.HasErrorPrefix(err, "NOPERM") {
			t.Errorf("%q: unrelated key: %v", text, err)
		}
	}
	if rights := rules(storeWith(t, &redis.Options{Addr: server.Addr(), DB: 3}, Options{}).Rights()); !slices.Contains(rights, "+select") {
		t.Errorf("rules for a nonzero database: %q", rights)
	}
}

// A sample call is denied exactly when its permission is missing.
func TestSampleCallNeedsItsPermission(t *testing.T) {
	t.Parallel()
	server := serve(t)
	o := &redis.Options{Addr: server.Addr()}
	for _, rights := range [][]Right{storeWith(t, o, Options{}).Rights(), plainOver(t, clientOf(t, o)).Rights()} {
		for _, r := range rights {
			if r.Call == nil || r.Rule == "+hello" { // HELLO is never denied
				continue
			}
			for less, want := range map[string]string{"": "OK", r.Rule: " has no permissions to run the "} {
				some := slices.DeleteFunc(rules(rights), func(rule string) bool { return rule == less })
				mustDo(t, server, append([]string{"ACL", "SETUSER", "u", "reset", "on"}, some...)...)
				if got := mustDo(t, server, append([]string{"ACL", "DRYRUN", "u"}, r.Call...)...); !strings.Contains(got.(string), want) {
					t.Errorf("%q without %q: %v", r.Call, less, got)
				}
			}
		}
	}
}

// Replicas requires WAIT.
func TestPermissionsWithReplicas(t *testing.T) {
	t.Parallel()
	_, master := replicated(t, 1)
	o := Options{Replicas: AllReplicas}
	as(t, master, "strict", needed(t, o)...)
	s := storeWith(t, &redis.Options{Addr: master.Addr(), Username: "strict", Password: "secret"}, o)
	c := claim(long)
	st := join(t, s, "n", c, lease.Held)
	if out := s.Renew(t.Context(), []driver.Ref{{Name: "n", Token: lease.Token{ID: c.ID, Ticket: st.Ticket, Owner: c.Owner}, TTL: c.TTL}})[0]; out.Err != nil {
		t.Error(out.Err)
	}
}

// Reading the source covers branches that no single test runs.
func TestEveryCommandOfTheScriptsIsDocumented(t *testing.T) {
	t.Parallel()
	rights := append(needed(t, Options{}), neededOnACluster(t)...)
	for name, text := range allScripts() {
		calls := regexp.MustCompile(`redis\.p?call\('(\w+)'(?:, '(\w+)')?`).FindAllStringSubmatch(text, -1)
		if all := strings.Count(text, ".call(") + strings.Count(text, ".pcall("); all != len(calls) || all == 0 {
			t.Errorf("%s has %d calls, of which %d name their command", name, all, len(calls))
		}
		for _, call := range calls {
			command := "+" + strings.ToLower(call[1])
			if command == "+pubsub" {
				command += "|" + strings.ToLower(call[2])
			}
			if !slices.Contains(rights, command) {
				t.Errorf("%s calls %s, which is not in the documented permissions", name, command)
			}
		}
	}
}

func allScripts() map[string]string {
	return map[string]string{
		"join": protocol.JoinScript.Text, "leave": protocol.LeaveScript.Text, "renew": protocol.RenewScript.Text, "alone": protocol.AloneScript.Text,
		"inspect": protocol.InspectScript.Text, "record": protocol.RecordScript.Text, "seals": protocol.SealsScript.Text, "listed": protocol.ListedScript.Text,
		"batch_acquire": protocol.BatchAcquireScript.Text, "batch_release": protocol.BatchReleaseScript.Text, "batch_seal": protocol.BatchSealScript.Text,
	}
}

// Also without channel permissions, and with Poll.
func TestDocumentedPermissionsSuffice(t *testing.T) {
	t.Parallel()
	rights := needed(t, Options{})
	mute := slices.DeleteFunc(slices.Clone(rights), func(right string) bool { return strings.HasPrefix(right, "&") })
	for what, test := range map[string]struct {
		rights  []string
		options Options
		denied  bool
	}{
		"all":                  {rights: rights},
		"polling":              {rights: rights, options: Options{Poll: true}},
		"polling, foreign":     {rights: rights, options: Options{Poll: true, Foreign: true}},
		"foreign":              {rights: rights, options: Options{Foreign: true}},
		"no channels":          {rights: append(mute, "resetchannels"), denied: true},
		"no channels, polling": {rights: append(mute, "resetchannels"), options: Options{Poll: true}, denied: true},
	} {
		t.Run(what, func(t *testing.T) { runAllOperations(t, test.rights, test.options, test.denied) })
	}
}

// runAllOperations runs every operation with the permissions. denied allows the server to deny optional
// commands.
func runAllOperations(t *testing.T, rights []string, o Options, denied bool) {
	server := serve(t)
	user := func(name string) *Store {
		as(t, server, name, rights...)
		return storeWith(t, &redis.Options{Addr: server.Addr(), Username: name, Password: "secret"}, o)
	}
	a, b := user("a"), user("b")
	third := user("c")
	for _, name := range []string{"n", "{}", "a{b", "a}b", "x{y}z"} {
		holder, c := claim(long), claim(long)
		holder.Vote = true
		join(t, a, name, holder, lease.Held)
		st := join(t, b, name, c, lease.Waiting)
		behind := claim(long)
		last := join(t, third, name, behind, lease.Waiting)
		leave(t, a, name, holder.ID)
		join(t, third, name, behind, lease.Waiting) // polls and keeps waiting
		got := gets(t, b, name, c, st)
		out := b.Renew(t.Context(), []driver.Ref{{Name: name, Token: lease.Token{ID: c.ID, Ticket: got.Ticket, Owner: c.Owner}, TTL: c.TTL}})
		if out[0].Err != nil || out[0].State != lease.Held {
			t.Errorf("renew: %+v", out[0])
		}
		if _, err := a.Inspect(t.Context(), name); err != nil {
			t.Error(err)
		}
		if _, err := b.Leave(t.Context(), name, c.ID, 0, lease.Seal{For: time.Second, Value: "v"}); err != nil {
			t.Error(err)
		}
		pass(t, server, time.Second+time.Millisecond)
		gets(t, third, name, behind, last)
		broken := lease.Seal{For: time.Second, Victim: behind.ID, By: "ops"}
		for range 2 {
			if _, err := a.Leave(t.Context(), name, behind.ID, 0, broken); err != nil {
				t.Error(err)
			}
		}
		leave(t, third, name, behind.ID) // acknowledges the break
	}
	for _, err := range a.Names(t.Context(), "") {
		if err != nil {
			t.Error(err)
		}
	}
	a.Close()
	if denied {
		return
	}
	for _, entry := range mustDo(t, server, "ACL", "LOG").([]any) {
		if fields := entry.([]any); !strings.HasPrefix(fields[7].(string), "config") && !strings.HasPrefix(fields[7].(string), "client") {
			t.Errorf("denied: %v", fields)
		}
	}
}

func TestLockIsNotLostWithoutPublishPermission(t *testing.T) {
	t.Parallel()
	server := serve(t)
	mute := as(t, server, "mute", "~*", "+@all", "resetchannels")
	b := newStore(t, server.Addr(), Options{})
	holder, c := claim(time.Second), claim(long)
	join(t, mute, "n", holder, lease.Held)
	st := join(t, b, "n", c, lease.Waiting)
	leave(t, mute, "n", holder.ID)
	if v := mustDo(t, server, "GET", "lock:n"); v != nil {
		t.Errorf("a lock was granted without notification: %v", v)
	}
	if got := gets(t, b, "n", c, st); got.Ticket != st.Ticket {
		t.Errorf("ticket %d, was %d", got.Ticket, st.Ticket)
	}
}

// The process is subscribed, but no release may notify it.
func TestWaitersPollWithoutPublishPermission(t *testing.T) {
	t.Parallel()
	server := serve(t)
	rights := slices.DeleteFunc(needed(t, Options{}), func(right string) bool { return right == "+publish" })
	a, b, c := as(t, server, "a", rights...), as(t, server, "b", rights...), as(t, server, "c", rights...)
	holder, first, second := claim(long), claim(long), claim(long)
	join(t, a, "n", holder, lease.Held)
	st, st2 := join(t, b, "n", first, lease.Waiting), join(t, c, "n", second, lease.Waiting)
	if b.subscriber.subscription().id == 0 {
		t.Error("it is not subscribed")
	}
	stays(t, 300*time.Millisecond, b, "n", first, st.Rev)
	leave(t, a, "n", holder.ID)
	if got := gets(t, b, "n", first, st); got.Ticket != st.Ticket {
		t.Errorf("ticket %d, queued with %d", got.Ticket, st.Ticket)
	}
	stays(t, 300*time.Millisecond, c, "n", second, st2.Rev)
	leave(t, b, "n", first.ID)
	if got := gets(t, c, "n", second, st2); got.Ticket != st2.Ticket {
		t.Errorf("ticket %d, queued with %d", got.Ticket, st2.Ticket)
	}
}

// A hung process stays subscribed, but it cannot be notified and does not poll.
func TestFrozenProcessCostsOneGrantWithoutPublish(t *testing.T) {
	t.Parallel()
	server := serveInTime(t)
	rights := slices.DeleteFunc(needed(t, Options{}), func(right string) bool { return right == "+publish" })
	a, frozen, c := as(t, server, "a", rights...), as(t, server, "b", rights...), as(t, server, "c", rights...)
	holder, next := claim(long), claim(long)
	join(t, a, "n", holder, lease.Held)
	for range 3 {
		join(t, frozen, "n", claim(500*time.Millisecond), lease.Waiting)
	}
	st := join(t, c, "n", next, lease.Waiting)
	leave(t, a, "n", holder.ID)
	gets(t, c, "n", next, st)
}

// The same, but the process stops long before its turn.
func TestStoppedPollerIsSkippedWithoutPublish(t *testing.T) {
	t.Parallel()
	server := serve(t)
	rights := slices.DeleteFunc(needed(t, Options{}), func(right string) bool { return right == "+publish" })
	a, frozen, c := as(t, server, "a", rights...), as(t, server, "b", rights...), as(t, server, "c", rights...)
	holder, next := claim(long), claim(long)
	join(t, a, "n", holder, lease.Held)
	for range 3 {
		join(t, frozen, "n", claim(long), lease.Waiting)
	}
	pass(t, server, 4*time.Second)
	st := join(t, c, "n", next, lease.Waiting)
	leave(t, a, "n", holder.ID)
	gets(t, c, "n", next, st)
}

func TestReleaseWithoutPublishPermissionIsDetected(t *testing.T) {
	t.Parallel()
	server := serve(t)
	mute, plain := as(t, server, "mute", "~*", "&*", "+@all", "-publish"), newPlain(t, server, server.Addr()).plainStore
	for name, holds := range map[string]*Store{"scripts": mute, "plain": plain} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newStore(t, server.Addr(), Options{})
			holder, c := claim(time.Hour), claim(time.Hour) // no lease expires
			join(t, holds, name, holder, lease.Held)
			st := join(t, s, name, c, lease.Waiting)
			leave(t, holds, name, holder.ID)
			gets(t, s, name, c, st)
		})
	}
}

// A waiter repeats its join just before it times out.
func TestRepeatedJoinFindsAReleaseThatWasNotPublished(t *testing.T) {
	t.Parallel()
	server := serve(t)
	mute, s := as(t, server, "mute", "~*", "+@all", "resetchannels"), newStore(t, server.Addr(), Options{})
	held, waiter := acquire(t, mute, "n"), claim(long)
	join(t, s, "n", waiter, lease.Waiting)
	leave(t, mute, "n", held.Token.ID)
	join(t, s, "n", waiter, lease.Held)
}

func TestWithoutChannelsWaitersPoll(t *testing.T) {
	t.Parallel()
	server := serve(t)
	a := as(t, server, "mute", "~*", "+@all", "resetchannels")
	b := as(t, server, "deaf", "~*", "+@all", "resetchannels")
	holder, c := claim(long), claim(long)
	join(t, a, "n", holder, lease.Held)
	st := join(t, b, "n", c, lease.Waiting)
	leave(t, a, "n", holder.ID)
	gets(t, b, "n", c, st)
}

// With any one permission missing, a failed acquire must leave no lock, and every key must expire.
func TestMissingPermissionLeaksNothing(t *testing.T) {
	t.Parallel()
	server := serve(t)
	for _, s := range []protocol.Script{protocol.JoinScript, protocol.LeaveScript, protocol.RenewScript, protocol.InspectScript, protocol.RecordScript, protocol.SealsScript} {
		mustDo(t, server, "SCRIPT", "LOAD", s.Text) // so that a user without EVAL can run every script
	}
	rights := needed(t, Options{})
	for _, less := range append(rights[2:], "nothing") {
		some := slices.DeleteFunc(slices.Clone(rights), func(right string) bool { return right == less })
		for _, o := range []Options{{}, {Poll: true, Foreign: true}} {
			mustDo(t, server, "FLUSHALL")
			as(t, server, "u", append(some, "resetkeys", "~lock:*")...)
			user := func() *Store {
				return storeWith(t, &redis.Options{Addr: server.Addr(), Username: "u", Password: "secret", MaxRetries: -1}, o)
			}
			a, b := user(), user()
			holder, waits, try := claim(500*time.Millisecond), claim(500*time.Millisecond), claim(500*time.Millisecond)
			try.NoWait = true
			if st, err := a.Join(t.Context(), "try", try); err != nil || st.State != lease.Held {
				if v := mustDo(t, server, "GET", "lock:try"); v != nil {
					t.Errorf("without %s: %+v, %v; the key has %v", less, st, err, v)
				}
			} else if _, err := a.Leave(t.Context(), "try", try.ID, 0, lease.Seal{For: time.Minute}); err != nil && mustDo(t, server, "EXISTS", "lock:try") != int64(0) {
				t.Errorf("without %s a lock can be acquired but not released: %v", less, err)
			}
			st, err := a.Join(t.Context(), "n", holder)
			if err != nil {
				// Other clients may have all permissions.
				st = join(t, newStore(t, server.Addr(), Options{}), "n", holder, lease.Held)
			}
			_, _ = b.Join(t.Context(), "n", waits)
			ref := driver.Ref{Name: "n", Token: lease.Token{ID: holder.ID, Ticket: st.Ticket, Owner: holder.Owner}, TTL: holder.TTL, Fence: st.Ticket + 1}
			_ = a.Renew(t.Context(), []driver.Ref{ref})
			_, _ = a.Leave(t.Context(), "n", holder.ID, 0, lease.Seal{})
			_, _ = b.Join(t.Context(), "n", waits)
			_, _ = b.Leave(t.Context(), "n", lease.NewID(), 0, lease.Seal{})
			_, _ = a.index.send(t.Context(), []string{"x", "y"}, []string{"z"})
			a.Close()
			b.Close()
			t.Run("without "+less, func(t *testing.T) { allExpire(t, server) })
		}
	}
}

func TestRevokedPermissionIsDeniedAndKeepsTheLock(t *testing.T) {
	t.Parallel()
	server := serve(t)
	s := as(t, server, "u", "~*", "&*", "+@all")
	held := acquire(t, s, "n")
	mustDo(t, server, "ACL", "SETUSER", "u", "-pexpire", "-del")
	_, left := s.Leave(t.Context(), "n", held.Token.ID, held.Token.Ticket, lease.Seal{})
	for call, err := range map[string]error{"leave": left, "renew": s.Renew(t.Context(), []driver.Ref{held})[0].Err} {
		if f, ok := errors.AsType[*driver.Fault](err); !ok || f.Kind != driver.Denied || !strings.Contains(err.Error(), "the server denies this user") {
			t.Errorf("%s = %v, want a denial", call, err)
		}
	}
	mustDo(t, server, "ACL", "SETUSER", "u", "+pexpire", "+del")
	mustRenew(t, s, held, lease.Held)
	leave(t, s, "n", held.Token.ID)
	acquire(t, s, "n")
}

// locked starts a server that requires a password.
func locked(t *testing.T) *servertest.RedisServer {
	return servertest.Redis(t, servertest.RedisConfig{Password: "Sw0rdfish-77"})
}

// reported is a fake server error, for errors that a local server cannot produce.
type reported string

func (a reported) Error() string { return string(a) }
func (a reported) RedisError()   {}

func TestErrorKinds(t *testing.T) {
	t.Parallel()
	server := serve(t)
	kind := func(err error) driver.Kind {
		t.Helper()
		var f *driver.Fault
		if !errors.As(err, &f) {
			t.Fatalf("no fault: %v", err)
		}
		return f.Kind
	}
	ask := func(s *Store) error {
		t.Helper()
		_, err := s.Join(t.Context(), "n", claim(time.Second))
		return err
	}
	for name, rights := range map[string][]string{
		"no scripts":            {"~*", "&*", "+@all", "-eval", "-evalsha"},
		"no SET inside scripts": {"~*", "&*", "+@all", "-set"},
		"no such key":           {"~other:*", "&*", "+@all"},
	} {
		if err := ask(as(t, server, "u", rights...)); kind(err) != driver.Denied {
			t.Errorf("%s: %v", name, err)
		}
	}
	wrong := storeWith(t, &redis.Options{Addr: server.Addr(), Username: "nobody", Password: "x"}, Options{})
	if err := ask(wrong); kind(err) != driver.Denied {
		t.Errorf("a wrong password: %v", err)
	}
	votes := claim(time.Second)
	votes.Vote = true
	for _, s := range []*Store{wrong, storeWith(t, &redis.Options{Addr: locked(t).Addr()}, Options{})} {
		out := s.Renew(t.Context(), []driver.Ref{{Name: "n", Token: lease.Token{ID: lease.NewID(), Ticket: 1}, TTL: time.Second}})
		_, err := s.Join(t.Context(), "n", votes)
		if kind(ask(s)) != driver.Denied || kind(out[0].Err) != driver.Denied || kind(err) != driver.Denied {
			t.Errorf("a password that is wrong or missing: %v, %v, %v", ask(s), out[0].Err, err)
		}
	}
	unwanted := storeWith(t, &redis.Options{Addr: serve(t, "--rename-command", "HELLO", "").Addr(), Password: "x"}, Options{})
	if err := ask(unwanted); kind(err) != driver.Denied {
		t.Errorf("a password where none is set: %v", err)
	}
	for _, missing := range []string{"EVALSHA", "PTTL"} {
		s := newStore(t, serve(t, "--rename-command", missing, "").Addr(), Options{})
		if err := ask(s); kind(err) != driver.Refused {
			t.Errorf("no %s: %v", missing, err)
		}
	}
	if err := ask(storeWith(t, &redis.Options{Addr: server.Addr(), DB: 99}, Options{})); kind(err) != driver.Refused {
		t.Errorf("no such database: %v", err)
	}
	mustDo(t, server, "CONFIG", "SET", "requirepass", "x")
	if err := ask(storeWith(t, &redis.Options{Addr: server.Addr()}, Options{})); kind(err) != driver.Denied {
		t.Errorf("no password: %v", err)
	}
	if conn, err := servertest.Dial(server.Addr()); err != nil {
		t.Error(err)
	} else if _, err = conn.Do("AUTH", "x"); err != nil {
		t.Error(err)
	} else if _, err = conn.Do("CONFIG", "SET", "requirepass", ""); err != nil {
		t.Error(err)
	}
	once := storeWith(t, &redis.Options{Addr: server.Addr(), MaxRetries: -1}, Options{})
	for name, setting := range map[string][]string{
		"OOM":        {"maxmemory", "1", "0"},
		"NOREPLICAS": {"min-replicas-to-write", "1", "0"},
	} {
		mustDo(t, server, "CONFIG", "SET", setting[0], setting[1])
		if err := ask(once); kind(err) != driver.Unavailable || protocol.ServerCode(err) != name {
			t.Errorf("%s: %v", name, err)
		}
		mustDo(t, server, "CONFIG", "SET", setting[0], setting[2])
	}
	mustDo(t, server, "REPLICAOF", "127.0.0.1", "1")
	if err := ask(once); kind(err) != driver.Unavailable || protocol.ServerCode(err) != "READONLY" {
		t.Errorf("READONLY: %v", err)
	}
	mustDo(t, server, "REPLICAOF", "NO", "ONE")

	mustDo(t, server, "HSET", "lock:n", "redisson", "1")
	mustDo(t, server, "PEXPIRE", "lock:n", "60000")
	if err := ask(once); kind(err) != driver.Misplaced || !strings.Contains(err.Error(), "another lock format") {
		t.Errorf("a hash: %v", err)
	}
	mustDo(t, server, "SET", "lock:n", lease.NewID()+".7.what.ever", "PX", "60000")
	if err := ask(once); kind(err) != driver.Misplaced || !errors.Is(err, lease.ErrNewer) {
		t.Errorf("a newer token: %v", err)
	}
	mustDo(t, server, "DEL", "lock:n")

	server.Kill()
	if err := ask(once); kind(err) != driver.Unavailable {
		t.Errorf("no server: %v", err)
	}
	short := claim(time.Millisecond)
	if _, err := once.Join(t.Context(), "n", short); kind(err) != driver.Refused {
		t.Errorf("a TTL of 1 ms: %v", err)
	}
}

// Every operation reports a rejected connection.
func TestConnectionErrorKinds(t *testing.T) {
	t.Parallel()
	open, closed := serve(t), locked(t)
	closing := regexp.MustCompile(`flags=\w*[cA]`)
	clustered := servertest.Redis(t, servertest.RedisConfig{Args: []string{"--cluster-enabled", "yes"}})
	for what, test := range map[string]struct {
		options redis.Options
		kind    driver.Kind
		text    string
	}{
		"no password":        {redis.Options{Addr: closed.Addr()}, driver.Denied, ""},
		"a wrong password":   {redis.Options{Addr: closed.Addr(), Password: "x"}, driver.Denied, "WRONGPASS"},
		"no such database":   {redis.Options{Addr: open.Addr(), DB: 99}, driver.Refused, "DB index is out of range"},
		"another database":   {redis.Options{Addr: clustered.Addr(), DB: 1}, driver.Refused, "SELECT is not allowed in cluster mode"},
		"no password, RESP2": {redis.Options{Addr: closed.Addr(), Protocol: 2}, driver.Denied, ""},
	} {
		for mode, o := range map[string]*Store{"scripts": withoutIndex(storeWith(t, &test.options, Options{})), "plain": plainOver(t, clientOf(t, &test.options)).plainStore} {
			check := func(call string, err error) {
				t.Helper()
				var f *driver.Fault
				if !errors.As(err, &f) || f.Kind != test.kind || !strings.Contains(err.Error(), test.text) {
					t.Errorf("%s, %s, %s: %v", what, mode, call, err)
				}
			}
			votes := claim(time.Second)
			votes.Vote = true
			for range 3 { // with and without a pooled connection
				_, err := o.Join(t.Context(), "n", claim(time.Second))
				check("join", err)
				_, err = o.Join(t.Context(), "n", votes)
				check("vote", err)
				_, err = o.Leave(t.Context(), "n", lease.NewID(), 0, lease.Seal{})
				check("leave", err)
				// Redis closes a connection just after rejecting a long command on it, and go-redis
				// does not retry a renewal. Wait for the close, so that the pool detects it.
				eventually(t, "the server to close rejected connections", func() bool {
					return !closing.MatchString(fmt.Sprint(mustDo(t, closed, "CLIENT", "LIST")))
				})
				ref := driver.Ref{Name: "n", Token: lease.Token{ID: lease.NewID(), Ticket: 1}, TTL: time.Second}
				for _, out := range o.Renew(t.Context(), []driver.Ref{ref, ref, ref}) {
					check("renew", out.Err)
				}
				_, err = o.Inspect(t.Context(), "n")
				check("inspect", err)
				_, err = o.Node(t.Context())
				check("node", err)
				for _, err := range o.Names(t.Context(), "") {
					check("names", err)
				}
			}
		}
	}
}

func TestUnsupportedClientsAreRejected(t *testing.T) {
	t.Parallel()
	ring := redis.NewRing(&redis.RingOptions{Addrs: map[string]string{"a": "127.0.0.1:1"}})
	defer ring.Close()
	readers := redis.NewClusterClient(&redis.ClusterOptions{Addrs: []string{"127.0.0.1:1"}, ReadOnly: true})
	defer readers.Close()
	nearest := redis.NewClusterClient(&redis.ClusterOptions{RouteByLatency: true})
	defer nearest.Close()
	random := redis.NewClusterClient(&redis.ClusterOptions{RouteRandomly: true})
	defer random.Close()
	for _, c := range []redis.UniversalClient{nil, (*redis.Client)(nil), (*redis.ClusterClient)(nil), ring, readers, nearest, random} {
		if _, err := New(c, Options{}); err == nil {
			t.Errorf("a %T is accepted", c)
		}
	}
	replicas := redis.NewFailoverClusterClient(&redis.FailoverOptions{MasterName: "locks", SentinelAddrs: []string{serve(t).Addr()}, ReplicaOnly: true})
	defer replicas.Close()
	if _, err := New(replicas, Options{}); err == nil || !strings.Contains(err.Error(), "second client without ReadOnly, ReplicaOnly") {
		t.Errorf("New with ReplicaOnly = %v, want a remedy that leaves the application's client alone", err)
	}
	cluster := redis.NewClusterClient(&redis.ClusterOptions{Addrs: []string{"127.0.0.1:1"}})
	defer cluster.Close()
	if _, err := New(cluster, Options{Replicas: AllReplicas}); err == nil {
		t.Error("New accepted AllReplicas on a cluster")
	}
}

// Without PUBSUB NUMSUB, the script undoes a grant that PUBLISH delivered to no subscriber.
func TestDeadWaitersAreSkippedWithoutNumsubPermission(t *testing.T) {
	t.Parallel()
	server := serve(t)
	a := as(t, server, "blind", "~*", "&*", "+@all", "-pubsub|numsub")
	dead, b := newStore(t, server.Addr(), Options{}), newStore(t, server.Addr(), Options{})
	holder, c := claim(long), claim(long)
	join(t, a, "n", holder, lease.Held)
	join(t, dead, "n", claim(long), lease.Waiting)
	st := join(t, b, "n", c, lease.Waiting)
	dies(t, server, dead)
	leave(t, a, "n", holder.ID)
	gets(t, b, "n", c, st)
}

// A server that rejects our certificate sends one alert. A retry may see only a reset.
func TestTLSAlertIsDenied(t *testing.T) {
	t.Parallel()
	alert := &net.OpError{Op: "remote error", Err: errors.New("tls: unknown certificate authority")}
	for err, want := range map[error]driver.Kind{
		fmt.Errorf("hello: %w", alert):                             driver.Denied,
		&net.OpError{Op: "read", Err: errors.New("reset by peer")}: driver.Unavailable,
	} {
		if got := kindOf(err); got != want {
			t.Errorf("%v is of kind %v, want %v", err, got, want)
		}
	}
}
