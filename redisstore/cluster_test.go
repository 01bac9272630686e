//go:build unix

package redisstore

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/redisstore/internal/protocol"
	"github.com/redlatch/redlatch/redisstore/internal/testclient"
)

// startSharedCluster is the cluster that nondestructive tests share, because starting one takes seconds. Tests
// use unique names. Its clocks are frozen, as in serve.
var startSharedCluster = sync.OnceValues(func() (*servertest.RedisCluster, error) {
	c, err := servertest.StartCluster(context.Background(), quiet(servertest.RedisConfig{Clock: true}))
	if err != nil {
		return nil, err
	}
	for _, node := range c.Nodes {
		freeze(node)
	}
	afterAll(c.Close)
	return c, nil
})

// quiet configures a cluster that does not fail over on a slow machine.
func quiet(node servertest.RedisConfig) servertest.ClusterConfig {
	return servertest.ClusterConfig{Replicas: -1, NodeTimeout: servertest.Patience, Redis: node}
}

func sharedCluster(t *testing.T) *servertest.RedisCluster {
	t.Helper()
	c, err := startSharedCluster()
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// ownName returns a unique name for use on a shared server.
func ownName() string { return "n" + lease.NewID() }

func clusterStore(t *testing.T, c *servertest.RedisCluster, o Options) *Store {
	t.Helper()
	return storeOver(t, clusterClient(t, c, "", ""), o)
}

func clusterClient(t *testing.T, c *servertest.RedisCluster, user, password string) *redis.ClusterClient {
	t.Helper()
	client := redis.NewClusterClient(&redis.ClusterOptions{
		Addrs: c.Addrs(), Username: user, Password: password, ContextTimeoutEnabled: true,
		DialTimeout: servertest.Patience, ReadTimeout: servertest.Patience, WriteTimeout: servertest.Patience, PoolTimeout: servertest.Patience,
	})
	t.Cleanup(func() { _ = client.Close() })
	return client
}

// A grant contains the lock key and is published on its slot's channel.
func TestHandoffWithKeyTemplate(t *testing.T) {
	t.Parallel()
	cluster := sharedCluster(t)
	for _, text := range []string{"app:{name}:lock", "app:{{name}}:lock"} {
		a, b := clusterStore(t, cluster, Options{KeyTemplate: text}), clusterStore(t, cluster, Options{KeyTemplate: text})
		for _, name := range []string{"nightly", "}odd{", "a{b}c"} {
			first, second := claim(long), claim(long)
			join(t, a, name, first, lease.Held)
			key := strings.Replace(text, "{name}", name, 1)
			if client := b.client.SetNX(t.Context(), key, "theirs", time.Minute); client.Err() != nil || client.Val() {
				t.Errorf("another program takes %q: %v", key, client)
			}
			st := join(t, b, name, second, lease.Waiting)
			if !markedForNotification(t, cluster, b, name, second.ID) {
				t.Errorf("the waiter for %q polls", key)
			}
			leave(t, a, name, first.ID)
			gets(t, b, name, second, st)
			eventually(t, "the name "+name, func() bool { return slices.Contains(names(t, a, ""), name) })
			leave(t, b, name, second.ID)
		}
	}
}

// listensAt reports whether the name's master sees the Store's subscription.
func listensAt(t *testing.T, cluster *servertest.RedisCluster, s *Store, name string) bool {
	t.Helper()
	master, err := cluster.Find(s.keys.lock(name))
	if err != nil {
		return false // not subscribed now
	}
	n, _ := mustDo(t, master, "PUBSUB", "SHARDNUMSUB", s.subscriberFor(name).channel).([]any)
	return len(n) == 2 && n[1] == int64(1)
}

// markedForNotification reports whether the claim's queue entry is marked for notification.
func markedForNotification(t *testing.T, cluster *servertest.RedisCluster, s *Store, name, id string) bool {
	t.Helper()
	master, err := cluster.Find(s.keys.lock(name))
	if err != nil {
		return false
	}
	entry, _ := mustDo(t, master, "HGET", s.keys.keys(name, "")[protocol.WaitersKey], id).(string)
	return strings.HasPrefix(entry, "c\n")
}

// Waiters are notified without polling, also after the slot migrates.
func TestClusterNotifiesWaiters(t *testing.T) {
	t.Parallel()
	cluster := sharedCluster(t)
	a, b, name := clusterStore(t, cluster, Options{}), clusterStore(t, cluster, Options{}), ownName()
	checkHandoff(t, cluster, a, b, name, "at first")
	cluster.Migrate("lock:"+name, func() {})
	checkHandoff(t, cluster, a, b, name, "after its slot has moved")
}

// checkHandoff acquires the name with a and checks that b is notified of the handoff.
func checkHandoff(t *testing.T, cluster *servertest.RedisCluster, a, b *Store, name, when string) {
	t.Helper()
	for _, s := range []*Store{a, b} {
		eventually(t, "a response "+when, func() bool { _, err := s.Inspect(t.Context(), name); return err == nil })
	}
	first, second := claim(long), claim(long)
	held := join(t, a, name, first, lease.Held)
	st := join(t, b, name, second, lease.Waiting)
	news := awaits(t, b, name, second, st)
	eventually(t, "the waiter to be subscribed "+when, func() bool {
		return listensAt(t, cluster, b, name) && markedForNotification(t, cluster, b, name, second.ID)
	})
	leaveHeld(t, a, name, first, held)
	if st := <-news; st.State != lease.Held || st.Ticket <= held.Ticket {
		t.Fatalf("%s: told %+v", when, st)
	}
	leaveHeld(t, b, name, second, st)
}

// awaits waits for the lock in the background and delivers the result.
func awaits(t *testing.T, s *Store, name string, c lease.Claim, st lease.Standing) <-chan lease.Standing {
	news := make(chan lease.Standing, 1)
	go func() {
		ctx, cancel := context.WithTimeout(t.Context(), servertest.Patience)
		defer cancel()
		for st.State == lease.Waiting && ctx.Err() == nil {
			if next, err := s.Wait(ctx, name, c.ID, st.Rev); err == nil {
				st = next
			}
		}
		news <- st
	}()
	return news
}

// leaveHeld releases the lock that the standing describes.
func leaveHeld(t *testing.T, s *Store, name string, c lease.Claim, held lease.Standing) {
	t.Helper()
	if _, err := s.Leave(t.Context(), name, c.ID, held.Ticket, lease.Seal{}); err != nil {
		t.Fatal(err)
	}
}

// migrationErrors counts the calls that were rejected because of a migration.
func migrationErrors(cluster *servertest.RedisCluster) int {
	sum := 0
	for _, node := range cluster.Nodes {
		for name, value := range node.Info("errorstats") {
			if name == "errorstat_ASK" || name == "errorstat_TRYAGAIN" {
				n, _ := strconv.Atoi(strings.TrimPrefix(value, "count="))
				sum += n
			}
		}
	}
	return sum
}

// During a migration, holders can renew, and an acquire succeeds once the slot has moved.
func TestLocksInMigratingSlot(t *testing.T) {
	t.Parallel()
	cluster := sharedCluster(t)
	s, base := clusterStore(t, cluster, Options{}), ownName()
	s.migrationTimeout = servertest.Patience
	alone, together, asks := claim(long), permit(long, 1, 2), claim(long)
	names := []string{"{" + base + "}alone", "{" + base + "}together", "{" + base + "}asks"}
	held := []lease.Standing{join(t, s, names[0], alone, lease.Held), join(t, s, names[1], together, lease.Held)}
	got := make(chan error, 1)
	asked := false
	cluster.Migrate("lock:"+names[0], func() {
		for i, c := range []lease.Claim{alone, together} {
			if asked && i == 1 {
				break // a shared lock has two keys, which may now be on different servers
			}
			ref := driver.Ref{Name: names[i], Token: lease.Token{ID: c.ID, Ticket: held[i].Ticket, Owner: c.Owner}, TTL: 2 * long}
			if out := s.Renew(t.Context(), []driver.Ref{ref})[0]; out.Err != nil || out.State != lease.Held || out.Lease < 2*long {
				t.Errorf("%s: %+v", names[i], out)
			}
			ref.Token.Ticket++
			if out := s.Renew(t.Context(), []driver.Ref{ref})[0]; out.Err != nil || out.State != lease.Gone {
				t.Errorf("%s with another token: %+v", names[i], out)
			}
		}
		if asked {
			return
		}
		asked = true
		before := migrationErrors(cluster)
		go func() {
			st, err := s.Join(t.Context(), names[2], asks)
			if err == nil && st.State != lease.Held {
				err = fmt.Errorf("%+v", st)
			}
			got <- err
		}()
		eventually(t, "more rejections than go-redis retries, or a result", func() bool { return migrationErrors(cluster) > before+12 || len(got) > 0 })
	})
	if err := <-got; err != nil {
		t.Error(err)
	}
}

// Waiting still works at the subscription limit. A slot without waiters frees its connection for
// another.
func TestWaitersInManySlots(t *testing.T) {
	t.Parallel()
	cluster := sharedCluster(t)
	a, b := clusterStore(t, cluster, Options{}), clusterStore(t, cluster, Options{})
	b.shards.most, b.subscriber.idle = 1, 100*time.Millisecond
	one, two := ownName(), ownName()
	for slot(b.keys.lock(one)) == slot(b.keys.lock(two)) {
		two = ownName()
	}
	wait := func(name string) (release func()) {
		t.Helper()
		first, second := claim(long), claim(long)
		held := join(t, a, name, first, lease.Held)
		news := awaits(t, b, name, second, join(t, b, name, second, lease.Waiting)) // without a waiter the subscription ends
		return func() {
			t.Helper()
			leaveHeld(t, a, name, first, held)
			st := <-news
			if st.State != lease.Held {
				t.Fatalf("%s: the waiter got %+v", name, st)
			}
			leaveHeld(t, b, name, second, st)
		}
	}
	release := wait(one)
	eventually(t, "the first slot to have a subscription", func() bool { return listensAt(t, cluster, b, one) })
	other := wait(two)
	if listensAt(t, cluster, b, two) {
		t.Error("got a second connection, want at most one")
	}
	other()
	release()
	eventually(t, "the first slot to unsubscribe", func() bool { return !listensAt(t, cluster, b, one) })
	release = wait(two)
	eventually(t, "the second slot to subscribe", func() bool { return listensAt(t, cluster, b, two) })
	release()
}

// A holder is notified of a break on any node.
func TestClusterNotifiesHolderOfBreak(t *testing.T) {
	t.Parallel()
	cluster := sharedCluster(t)
	a, b, name := clusterStore(t, cluster, Options{}), clusterStore(t, cluster, Options{}), ownName()
	notices := make(chan driver.Notice, 10)
	defer a.Notify(func(n driver.Notice) { notices <- n })()
	c := claim(long)
	held := join(t, a, name, c, lease.Held)
	eventually(t, "the holder to subscribe", func() bool { return a.subscriber.subscription().id != 0 })
	if _, err := b.Leave(t.Context(), name, c.ID, held.Ticket, lease.Seal{Victim: c.ID, By: "an operator", For: time.Minute}); err != nil {
		t.Fatal(err)
	}
	select {
	case n := <-notices:
		if n.ID != c.ID || n.Name != name {
			t.Errorf("told %+v", n)
		}
	case <-time.After(servertest.Patience):
		t.Error("told nothing")
	}
}

// Before Redis 7, a cluster has no sharded channels and waiters poll.
func TestClusterWithoutShardedChannels(t *testing.T) {
	t.Parallel()
	config := quiet(servertest.RedisConfig{Args: []string{"--rename-command", "SSUBSCRIBE", "", "--rename-command", "SPUBLISH", ""}})
	config.Masters = 1
	cluster := servertest.Cluster(t, config)
	a, b := clusterStore(t, cluster, Options{}), clusterStore(t, cluster, Options{})
	for range 2 { // the second time, subscribing is known to fail
		first, second := claim(long), claim(long)
		held := join(t, a, "n", first, lease.Held)
		st := join(t, b, "n", second, lease.Waiting)
		if markedForNotification(t, cluster, b, "n", second.ID) {
			t.Error("the waiter is marked for notification")
		}
		leaveHeld(t, a, "n", first, held)
		leaveHeld(t, b, "n", second, gets(t, b, "n", second, st))
	}
}

// Names lists the other servers' names and reports an error.
func TestDeadClusterMasterAffectsOnlyItsNames(t *testing.T) {
	t.Parallel()
	cluster := servertest.Cluster(t, quiet(servertest.RedisConfig{Args: []string{"--cluster-require-full-coverage", "no"}}))
	s := clusterStore(t, cluster, Options{})
	all, left, lost := spread(t, cluster, s)
	eventually(t, "all names", func() bool { return slices.Equal(names(t, s, ""), all) })
	lost.Kill()
	listed(t, s, left)

	for _, name := range all {
		st, err := s.Join(t.Context(), name, unwilling(claim(long)))
		survives := slices.Contains(left, name)
		if survives && (err != nil || st.State != lease.Busy) {
			t.Errorf("Join on a live master = %v, %v; want Busy", st.State, err)
		}
		if !survives && (err == nil || kindOf(err) != driver.Unavailable) {
			t.Errorf("Join on the dead master = %v, %v; want an unavailable store", st.State, err)
		}
	}
}

// spread acquires locks on every master. left are the names that are not on the server lost.
func spread(t *testing.T, cluster *servertest.RedisCluster, s *Store) (all, left []string, lost *servertest.RedisServer) {
	t.Helper()
	index := cluster.Master(s.keys.index())
	for i := range 20 {
		name := "n" + strconv.Itoa(i)
		join(t, s, name, claim(long), lease.Held)
		at := cluster.Master("lock:" + name)
		if at != index && lost == nil {
			lost = at
		}
		all = append(all, name)
		if at != lost {
			left = append(left, name)
		}
	}
	slices.Sort(all)
	slices.Sort(left)
	return all, left, lost
}

// listed checks that Names yields the given names and an error.
func listed(t *testing.T, s *Store, want []string) {
	t.Helper()
	eventually(t, fmt.Sprintf("a list of %q", want), func() bool { // the other servers may stall beyond the timeout
		var got []string
		var trouble error
		for name, err := range s.Names(t.Context(), "") {
			if err != nil {
				trouble = err
				continue
			}
			got = append(got, name)
		}
		if trouble == nil {
			t.Fatalf("with one of three servers down: got %q and no error", got)
		}
		return slices.Equal(got, want)
	})
}

func TestHungMasterDoesNotDelayOtherRenewals(t *testing.T) {
	t.Parallel()
	cluster := servertest.Cluster(t, quiet(servertest.RedisConfig{Args: []string{"--cluster-require-full-coverage", "no"}}))
	s := clusterStore(t, cluster, Options{})
	var refs []driver.Ref
	var at []*servertest.RedisServer
	for i := range 10 * apartCalls { // too many to renew one by one
		name, c := "n"+strconv.Itoa(i), claim(long)
		st := join(t, s, name, c, lease.Held)
		refs = append(refs, driver.Ref{Name: name, Token: lease.Token{ID: c.ID, Ticket: st.Ticket, Owner: c.Owner}, TTL: 2 * long})
		at = append(at, cluster.Master("lock:"+name))
	}
	hangs := at[0]
	hangs.Stop()
	defer hangs.Continue()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	renewed := make(chan []driver.Outcome, 1)
	go func() { renewed <- s.Renew(ctx, refs) }()
	eventually(t, "responses from the other servers", func() bool {
		s.mu.Lock()
		defer s.mu.Unlock()

		for i, ref := range refs {
			if k := s.book.Claim(ref.Name, ref.Token.ID); at[i] != hangs && k.Until.Sub(k.Asked) <= long {
				return false
			}
		}
		return true
	})
	cancel() // the hung server uses the whole timeout
	others := 0
	for i, out := range <-renewed {
		switch {
		case at[i] == hangs && out.Err == nil:
			t.Errorf("%s is renewed on a server that hangs", refs[i].Name)
		case at[i] != hangs:
			others++
			if out.Err != nil || out.State != lease.Held {
				t.Errorf("%s, on another server: %v, %v", refs[i].Name, out.State, out.Err)
			}
		}
	}
	if others == 0 {
		t.Fatal("all names are on one server")
	}
}

// On a cluster, WATCH must be routed to the right node.
func TestPlainOnACluster(t *testing.T) {
	t.Parallel()
	cluster := sharedCluster(t)
	p, other, name := plainOver(t, clusterClient(t, cluster, "", "")), clusterStore(t, cluster, Options{}), ownName()
	c := claim(long)
	held := join(t, p.plainStore, name, c, lease.Held)
	join(t, other, name, unwilling(claim(long)), lease.Busy)
	if st := renewed(t, p.plainStore, name, c, held.Ticket); st.State != lease.Held {
		t.Errorf("renewed: %+v", st)
	}
	if st := leave(t, p.plainStore, name, c.ID); st.State != lease.Held {
		t.Errorf("left: %+v", st)
	}
	join(t, other, name, unwilling(claim(long)), lease.Held)
}

// A dead master sends no redirect, so a connection error must trigger the search for its successor.
func TestConnectionErrorReloadsSlots(t *testing.T) {
	t.Parallel()
	reloaded := make(chan struct{})
	notify := sync.OnceFunc(func() { close(reloaded) })
	client := redis.NewClusterClient(&redis.ClusterOptions{ClusterSlots: func(context.Context) ([]redis.ClusterSlot, error) {
		notify()
		return nil, nil
	}})
	defer client.Close()
	protocol.ReloadSlots(t.Context(), client, errors.New("connection refused"))
	select {
	case <-reloaded:
	case <-time.After(servertest.Patience):
		t.Error("the slot map was not reloaded")
	}
}

// WAIT counts only the writes of its own connection, so it must reach the lock's master.
func TestWrappedClusterClientWaitsOnTheLocksMaster(t *testing.T) {
	t.Parallel()
	cluster := sharedCluster(t)
	client := clusterClient(t, cluster, "", "")
	var together atomic.Int32
	client.OnNewNode(func(node *redis.Client) {
		node.AddHook(testHook{around: func(ctx context.Context, cmds []redis.Cmder, send func() error) error {
			if len(cmds) >= 2 && strings.HasPrefix(cmds[0].Name(), "eval") && cmds[1].Name() == "wait" {
				together.Add(1)
				return acknowledgeWait(ctx, cmds, send)
			}
			return send()
		}})
	})
	ctx, cancel := context.WithTimeout(t.Context(), servertest.Patience) // elsewhere, WAIT blocks forever
	defer cancel()
	byPointer := testclient.Cluster{ClusterClient: client}
	for _, wrapped := range []redis.UniversalClient{byPointer, &testclient.Wrapper{UniversalClient: byPointer}, testclient.Unexported(client)} {
		s, err := New(wrapped, Options{Replicas: 1})
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		if s.Features().Votes {
			t.Fatalf("%T can vote in a quorum", wrapped)
		}
		for range 6 {
			before := together.Load()
			if _, err := s.Join(ctx, ownName(), claim(long)); err != nil || together.Load() == before {
				t.Fatalf("%T: WAIT did not follow the script on its master: %v", wrapped, err)
			}
		}
	}
}
