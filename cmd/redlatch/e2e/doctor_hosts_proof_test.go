//go:build unix && proof

package e2e

import (
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/redlatch/redlatch/internal/testing/servertest"
)

// wantResults runs doctor once, and verifies the results of the given checks.
func wantResults(t *testing.T, store string, want map[string]string) {
	t.Helper()
	found := examine(t, store)
	for check, result := range want {
		if found[check].result != result {
			t.Errorf("%s: %s = %+v, want %s", store, check, found[check], result)
		}
	}
}

func etcdAdmin(t *testing.T, addr string) *clientv3.Client {
	t.Helper()
	client, err := clientv3.New(clientv3.Config{Endpoints: []string{addr}, Logger: zap.NewNop()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = client.Close() })
	return client
}

// requireEtcdLogin enables authentication, with a user worker that can use only the prefix locks/.
func requireEtcdLogin(t *testing.T, addr string) {
	t.Helper()
	ctx, client := t.Context(), etcdAdmin(t, addr)
	errorOf := func(_ any, err error) error { return err }
	if err := errors.Join(
		errorOf(client.UserAdd(ctx, "root", "s3cret")),
		errorOf(client.UserGrantRole(ctx, "root", "root")),
		errorOf(client.RoleAdd(ctx, "locks")),
		errorOf(client.RoleGrantPermission(ctx, "locks", "locks/", clientv3.GetPrefixRangeEnd("locks/"), clientv3.PermissionType(clientv3.PermReadWrite))),
		errorOf(client.UserAdd(ctx, "worker", "s3cret")),
		errorOf(client.UserGrantRole(ctx, "worker", "locks")),
		errorOf(client.AuthEnable(ctx)),
	); err != nil {
		t.Fatal(err)
	}
}

func TestDoctorOnEtcdTopologies(t *testing.T) {
	t.Parallel()
	for name, login := range map[string]string{"anonymous": "", "least privilege": "worker:s3cret@"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			cluster := servertest.Etcd(t, servertest.EtcdConfig{Members: 3})
			voters, follower := cluster.Addrs(), cluster.Follower()
			proxies := []string{cluster.Proxy(), cluster.Proxy()}
			learner := cluster.AddLearner().Addr()
			other := servertest.Etcd(t, servertest.EtcdConfig{}).Addrs()[0]
			if login != "" {
				requireEtcdLogin(t, voters[0])
				requireEtcdLogin(t, other)
			}
			store := func(hosts ...string) string { return "etcd://" + login + strings.Join(hosts, ",") + "/locks" }

			healthy := map[string]string{"cluster": "ok", "proxies": "ok", "space": "ok", "lock": "ok"}
			wantResults(t, store(voters...), healthy)
			wantResults(t, store(proxies...), healthy)
			withLearner := maps.Clone(healthy)
			withLearner["member of "+learner] = "ok"
			for range 5 { // the client begins with a random host
				wantResults(t, store(learner, voters[0]), withLearner)
				wantResults(t, store(cluster.Addrs()...), withLearner)
			}
			wantResults(t, store(proxies[0], voters[0]), map[string]string{"cluster": "ok", "proxies": "warn", "lock": "ok"})
			wantResults(t, store(voters[0], other), map[string]string{"cluster": "fail"})
			if login != "" {
				doctor(t, strings.Replace(store(learner, voters[0]), "s3cret", "wrong", 1)).want(codeDenied)
			}

			degraded := map[string]string{"member of " + follower.Addr(): "warn", "cluster": "unknown", "proxies": "unknown", "space": "ok", "lock": "ok"}
			follower.Pause()
			wantResults(t, store(voters...), degraded)
			follower.Kill()
			wantResults(t, store(voters...), degraded)
			wantResults(t, store(follower.Addr(), cluster.Leader().Addr(), other), map[string]string{"cluster": "fail"})
		})
	}
}

// Servers with the same peer URL, such as the default one, also have the same cluster ID.
func TestDoctorDetectsSeparateEtcdServersWithOneID(t *testing.T) {
	t.Parallel()
	peer := httptest.NewServer(http.NotFoundHandler()) // only reserves an address
	defer peer.Close()
	config := servertest.EtcdConfig{Args: []string{"--initial-advertise-peer-urls", peer.URL, "--initial-cluster", "m0=" + peer.URL}}
	first, second := servertest.Etcd(t, config), servertest.Etcd(t, config)
	store := "etcd://" + first.Addrs()[0] + "," + second.Addrs()[0]
	wantContains(t, waitForCheck(t, store, "cluster", "fail").reason, "two holders")
}

func TestDoctorOnZooKeeperTopologies(t *testing.T) {
	t.Parallel()
	ensemble := servertest.ZooKeeper(t, servertest.ZooKeeperConfig{Servers: 3})
	other := servertest.ZooKeeper(t, servertest.ZooKeeperConfig{}).Addr(0)
	const login = "zk://app:s3cret@"
	store := login + strings.Join(ensemble.Addrs(), ",")
	check := func() {
		t.Helper()
		wantResults(t, store, map[string]string{"cluster": "ok", "lock": "ok"})
		wantResults(t, store+","+other, map[string]string{"cluster": "fail"})
	}
	check() // without a root node
	for _, used := range []string{store, login + other} {
		start(t, used, "run", "x", "--", "true").want(0)
		check()
	}

	follower := (ensemble.Leader() + 1) % len(ensemble.Addrs())
	degraded := map[string]string{"cluster": "unknown", "lock": "ok"}
	ensemble.Freeze(follower)
	wantResults(t, store, degraded)
	ensemble.Kill(follower)
	wantResults(t, store, degraded)
	wantResults(t, store+","+other, map[string]string{"cluster": "fail"})
}

func TestZooKeeperLocalSessionIsExplained(t *testing.T) {
	t.Parallel()
	ensemble := servertest.ZooKeeper(t, servertest.ZooKeeperConfig{Servers: 2, Lines: []string{"localSessionsEnabled=true"}})
	for _, addr := range ensemble.Addrs() { // a follower responds differently from the leader
		message := start(t, "zk://"+addr, "run", "--on-unavailable", "run", "--retry-start", "0s", "x", "--", "true").want(codeUnavailable).err.String()
		if !strings.Contains(message, "localSessionsUpgradingEnabled=true") || strings.Contains(message, "TLS") {
			t.Errorf("the message is %q, want the setting and no advice on TLS", message)
		}
	}
}

// Doctor connects to each host separately, but a pipe can be read only once.
func TestDoctorOnEtcdWithCredentialsFromPipes(t *testing.T) {
	t.Parallel()
	certs := freshCerts(t)
	cluster := servertest.Etcd(t, servertest.EtcdConfig{Members: 2, ExtraTLS: &certs})
	requireEtcdLogin(t, cluster.Addrs()[0])
	pipeWith := func(text string) string {
		r, w, err := os.Pipe()
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = r.Close() })
		defer w.Close()
		if _, err := w.WriteString(text); err != nil {
			t.Fatal(err)
		}
		return fmt.Sprint("/dev/fd/", r.Fd()) // doctor runs in this process
	}
	store := "etcds://worker@" + strings.Join(cluster.TLSAddrs(), ",") + "/locks?password_file=" + pipeWith("s3cret") + "&tls_ca=" + pipeWith(contentsOf(t, certs.CA))
	wantResults(t, store, map[string]string{"cluster": "ok", "proxies": "ok", "space": "ok", "lock": "ok"})
}
