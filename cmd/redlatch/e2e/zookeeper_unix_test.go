//go:build unix

package e2e

import (
	"testing"
	"time"

	"github.com/redlatch/redlatch/internal/testing/servertest"
)

func TestZooKeeperConnection(t *testing.T) {
	t.Parallel()
	certs := freshCerts(t)
	server := servertest.ZooKeeper(t, servertest.ZooKeeperConfig{MaxSession: 30 * time.Second, TLS: &certs})

	t.Run("serve exports a stuck lock", func(t *testing.T) {
		checkStuckLockIsExported(t, "zk://"+server.Addr(0)+"/serve?ttl=28s&tick=1s")
	})
	t.Run("CA is reloaded", func(t *testing.T) {
		ca := freshCerts(t).CA
		checkReload(t, "zks://"+server.TLSAddrs()[0]+"/tls?tls_ca="+ca, map[string]string{ca: contentsOf(t, certs.CA)})
	})
	t.Run("doctor checks the tick", func(t *testing.T) {
		url := "zk://" + server.Addr(0) + "/tick?ttl=20s"
		wantContains(t, waitForCheck(t, url+"&tick=1s", "tick", "warn").fix, "tick=2s")
		waitForCheck(t, url, "tick", "ok")
	})
	t.Run("a long TTL names the parameter", func(t *testing.T) {
		r := start(t, "zk://"+server.Addr(0)+"/long", "run", "--ttl", "2m", "x", "--", "true").want(codeUsage)
		wantContains(t, r.err.String(), "session=", "2m4s")
	})
	t.Run("doctor checks the session and creates nothing", func(t *testing.T) {
		found := examine(t, "zk://admin:secret@"+server.Addr(0))
		if found["session"].result != "fail" || found["lock"].result != "ok" {
			t.Errorf("with the default TTL and no root: %+v", found)
		}
		app := "zk://app:secret@" + server.Addr(0) + "?ttl=28s&tick=1s"
		start(t, app, "run", "x", "--", "true").want(0)
		if found := examine(t, app); found["session"].result != "ok" || found["lock"].result != "ok" {
			t.Errorf("with a TTL that fits: %+v", found)
		}
		doctor(t, "zk://admin:secret@"+server.Addr(0)+"/redlatch/new/root").want(codeDenied) // below the root that app owns
	})
}
