//go:build unix

package e2e

import (
	"errors"
	"net"
	"net/url"
	"os"
	"strings"
	"sync"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/redlatch/redlatch/etcdstore"
	"github.com/redlatch/redlatch/filestore"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/pgstore"
)

// The same commands are checked for output and exit code on each service.
func TestOtherServices(t *testing.T) {
	t.Parallel()
	postgres := database()
	postgres.Query("CREATE ROLE service LOGIN PASSWORD 's3cret'; CREATE SCHEMA locks AUTHORIZATION service")
	address, err := url.Parse(postgres.URL())
	if err != nil {
		t.Fatal(err)
	}
	etcd := servertest.Etcd(t, servertest.EtcdConfig{})
	zookeeper := servertest.ZooKeeper(t, servertest.ZooKeeperConfig{})
	for _, s := range []struct {
		name, url string
		outlives  bool // a lock can outlive its process
	}{
		{"postgres", "postgres://service:s3cret@" + address.Host + "/postgres?sslmode=disable&schema=locks&connection_limit=5", true},
		{"mysql", mysqlServer().NewUser("s3cret", "ALL ON test.*") + ":s3cret@tcp(" + mysqlServer().Addr() + ")/test?parseTime=true", true},
		{"etcd", "etcd://" + strings.Join(etcd.Addrs(), ",") + "/team/locks", true},
		{"zk", "zk://app:s3cret@" + zookeeper.Addr(0) + "/team/locks", false},
	} {
		t.Run(s.name, func(t *testing.T) {
			t.Parallel()
			run := func(code int, message string, args ...string) string {
				t.Helper()
				p := start(t, s.url, args...)
				if got := p.code(); got != code || !strings.Contains(p.out.String()+p.err.String(), message) {
					t.Errorf("redlatch %q: exit code %d, want %d and output containing %q: %s%s", args, got, code, message, p.out.String(), p.err.String())
				}
				if text := p.out.String() + p.err.String(); strings.Contains(text, "s3cret") {
					t.Errorf("redlatch %q shows the password: %s", args, text)
				}
				return p.out.String()
			}
			run(0, "hi", "run", "jobs/a", "--", "echo", "hi")
			if p := doctor(t, s.url).want(0); !strings.Contains(p.err.String(), "0 FAIL") || strings.Contains(p.out.String()+p.err.String(), "s3cret") {
				t.Errorf("redlatch doctor printed %s%s", p.out.String(), p.err.String())
			}
			run(codeUsage, "requires a Redis store", "doctor", "--acl")
			run(0, "KEY ", "keys", "jobs/a")
			run(codeUsage, "prefix", "run", "--namespace", "prod", strings.Repeat("x", 200), "--", "true")

			holder := start(t, s.url, "run", "jobs/a", "--", "sh", "-c", "echo holds; exec sleep 600")
			holder.waitFor(&holder.out, "holds")
			run(codeHeld, "jobs/a", "run", "-n", "jobs/a", "--", "true")
			run(0, "jobs/a", "ls")
			run(0, "jobs/a", "who", "jobs/a")
			run(0, "", "break", "--reason", "test", "--yes", "jobs/a")
			if code := holder.code(); code != codeLost {
				t.Errorf("the holder exited with %d, want %d: %s", code, codeLost, holder.err.String())
			}
			checkOperatorTasks(t, s.url)
			if !s.outlives {
				run(codeUsage, "ends with the process", "acquire", "--ttl", longTTL, "jobs/b")
				return
			}
			token := strings.TrimSpace(run(0, "", "acquire", "--ttl", "10m", "jobs/b"))
			run(codeHeld, "", "run", "-n", "jobs/b", "--", "true")
			run(0, "", "release", "jobs/b", token)
		})
	}
}

// Permanent errors are reported immediately, with a fix.
func TestADatabaseThatIsNotReadyForLocks(t *testing.T) {
	t.Parallel()
	database().Query("CREATE ROLE poor LOGIN; CREATE SCHEMA bare; GRANT USAGE ON SCHEMA bare TO poor;" +
		"CREATE SCHEMA closed; GRANT USAGE ON SCHEMA closed TO poor; SET search_path = closed;" + pgstore.Schema)
	server := "postgres://poor:any@" + database().Addr()
	grant := `GRANT SELECT, INSERT, UPDATE, DELETE ON redlatch_locks TO "poor";`
	for _, c := range []struct {
		url     string
		code    int
		message string
	}{
		{server + "/nowhere", codeUsage, "create that database"},
		{server + "/postgres?schema=nowhere", codeUsage, "create that schema"},
		{server + "/postgres?schema=bare", codeDenied, "\n" + strings.TrimSpace(pgstore.Schema) + "\n" + grant + "\n"},
		{server + "/postgres?schema=closed", codeDenied, "\n" + grant + "\n"},
		{strings.Replace(server, ":any@", "@", 1) + "/postgres?schema=closed", codeDenied, "\n" + grant + "\n"},
		{strings.Replace(server, "poor:any@", "", 1) + "/postgres?schema=closed&user=poor", codeDenied, "\n" + grant + "\n"},
	} {
		wantContains(t, start(t, c.url, "run", "--retry-start", "1h", "x", "--", "true").want(c.code).err.String(), c.message)
	}
	userless := "postgres://" + database().Addr() + "/postgres?schema=closed" // the role comes from the environment
	wantContains(t, startEnv(t, environ(urlVariable+"="+userless, "PGUSER=poor"), "who", "x").want(codeDenied).err.String(), "\n"+grant+"\n")
}

// The timeout is reported once, however the client library wraps it.
func TestUnresponsiveServerIsReportedOnce(t *testing.T) {
	t.Parallel()
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	var work sync.WaitGroup
	for _, store := range []string{"postgres://app@ADDR/x", "postgres://app@ADDR/x?sslmode=disable", "mysql://app@ADDR/x", "redis://ADDR", "etcd://ADDR", "zk://ADDR", "redlock://ADDR,127.0.0.1:1,127.0.0.1:2"} {
		work.Go(func() {
			store = strings.Replace(store, "ADDR", silent.Addr().String(), 1)
			said := start(t, store, "who", "x").want(codeUnavailable).err.String() + start(t, store, "doctor").want(codeUnavailable).out.String()
			for line := range strings.Lines(said) {
				if !strings.HasPrefix(store, "redlock") && strings.Count(line, "no response") > 1 || strings.Contains(line, "timed out: timed out") {
					t.Errorf("%s: %q", store, line)
				}
			}
		})
	}
	work.Wait()
}

// Errors name the service that is unavailable or rejects the login.
func TestTheDoctorNamesAStoreThatItCannotReach(t *testing.T) {
	t.Parallel()
	for _, store := range []string{
		"etcd://127.0.0.1:1", "etcd://app:s3cret@127.0.0.1:1", "zk://app:s3cret@127.0.0.1:1", "postgres://service:s3cret@127.0.0.1:1/x", "redis://app:s3cret@127.0.0.1:1/0",
		"mysql://app:s3cret@127.0.0.1:1/x",
	} {
		t.Run(store, func(t *testing.T) {
			t.Parallel()
			doc := document(t, start(t, store, "doctor", "--json").want(codeUnavailable).out.String())
			if doc["store"] != strings.ReplaceAll(store, "s3cret", "xxxxx") || doc["result"] != "fail" {
				t.Errorf("doctor --json printed %v", doc)
			}
			wantContains(t, start(t, store, "doctor").want(codeUnavailable).out.String(), "connection refused")
		})
	}
}

// The port may belong to another service or require TLS. The client libraries report neither.
func TestPortOfAnotherService(t *testing.T) {
	t.Parallel()
	redis := servertest.Redis(t, servertest.RedisConfig{})
	for _, scheme := range []string{"etcd", "zk", "zks"} {
		wantContains(t, start(t, scheme+"://"+redis.Addr(), "who", "x").want(codeUnavailable).err.String(), redis.Addr()+" accepts connections", "is another service", "TLS")
	}
}

// Foreign data under one name must not affect the result for the others, which are all free.
func TestLsWithOnlyADamagedLock(t *testing.T) {
	t.Parallel()
	redis := servertest.Redis(t, servertest.RedisConfig{})
	etcd := servertest.Etcd(t, servertest.EtcdConfig{})
	client, err := clientv3.New(clientv3.Config{Endpoints: etcd.Addrs(), Logger: zap.NewNop()})
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	database().Query("CREATE SCHEMA damaged")
	zookeeper := "zk://" + servertest.ZooKeeper(t, servertest.ZooKeeperConfig{}).Addr(0) + "/locks"
	dir := t.TempDir()
	for _, s := range []struct {
		store  string
		damage func() error
	}{
		{"file:" + dir, func() error { return os.WriteFile(filestore.File(dir, "m"), []byte("no record of ours\n"), 0o600) }},
		{redis.URL(), func() error {
			acquired(t, redis.URL(), "--ttl", "1h", "m")
			listedNames(t, redis.URL(), 1)
			_, err := redis.Do("DEL", "lock:m")
			_, err2 := redis.Do("HSET", "lock:m", "field", "value")
			return errors.Join(err, err2)
		}},
		{"etcd://" + etcd.Addrs()[0], func() error {
			_, err := client.Put(t.Context(), etcdstore.Options{}.Keys("m")+"t", "no number")
			return err
		}},
		{database().URL() + "&schema=damaged", func() error {
			database().Query("INSERT INTO damaged.redlatch_locks VALUES ('m', 1, 1, 9000000000000000000, '', 'no queue')")
			return nil
		}},
		{zookeeper, func() error {
			start(t, zookeeper+"/names", "run", "x", "--", "true").want(0) // another store nested in this store's names
			return nil
		}},
	} {
		t.Run(s.store, func(t *testing.T) {
			start(t, s.store, "run", "x", "--", "true").want(0)
			if err := s.damage(); err != nil {
				t.Fatal(err)
			}
			p := start(t, s.store, "ls").want(0)
			wantContains(t, p.err.String(), "no readable locks", "not in the list: ")
			if doc := document(t, start(t, s.store, "ls", "--json").want(0).out.String()); doc["partial"] != true {
				t.Errorf("ls --json printed %v", doc)
			}
		})
	}
}
