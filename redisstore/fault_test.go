package redisstore

import (
	"crypto/x509"
	"errors"
	"net"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch/driver"
)

// recorded lists real errors, whose wording differs between server versions. says is the remedy
// that our error must contain.
var recorded = []struct {
	server, answer string
	kind           driver.Kind
	says           string
}{
	{"Redis 5", "ERR invalid password", driver.Denied, ""},
	{"Redis 5", "ERR Client sent AUTH, but no password is set", driver.Denied, ""},
	{"Redis 5", "ERR unknown command `EVALSHA`, with args beginning with: `0a1b`, `7`, ", driver.Refused, "NewPlain"},
	{"Redis 5", old + "@user_script: 69: Unknown Redis command called from Lua script", driver.Refused, ""},
	{"Redis 5", old + "@user_script: 69: This Redis command is not allowed from scripts", driver.Refused, ""},
	{"Redis 5", old + "WRONGTYPE Operation against a key holding the wrong kind of value", driver.Misplaced, "another lock format"},
	{"Redis 6.2", "NOPERM this user has no permissions to run the 'evalsha' command or its subcommand", driver.Denied, "grant +eval and +evalsha"},
	{"Redis 6.2", "NOPERM this user has no permissions to access one of the keys used as arguments", driver.Denied, "grant ~lock:*"},
	{"Redis 6.2", old + "@user_script: 69: The user executing the script can't run this command or subcommand", driver.Denied, "doctor --acl"},
	{"Redis 6.2", old + "@user_script: 69: -READONLY You can't write against a read only replica.", driver.Unavailable, ""},
	{"Redis 6.2", "@user_script: 69: -OOM command not allowed when used memory > 'maxmemory'.", driver.Unavailable, ""},
	{"Redis 6.2", old + "user_script:69: attempt to perform arithmetic on a nil value", driver.Unavailable, ""},
	{"Redis 7.0", "ERR The user executing the script can't run this command or subcommand" + place, driver.Denied, "doctor --acl"},
	{"Redis 7.0", "ERR The user executing the script can't access at least one of the keys mentioned in the command arguments" + place, driver.Denied, "grant ~lock:*"},
	{"Redis 7.0", "ERR Unknown Redis command called from script" + place, driver.Refused, ""},
	{"Redis 7.2", "NOPERM User svc has no permissions to run the 'evalsha' command", driver.Denied, "grant +eval and +evalsha"},
	{"Redis 7.2", "NOPERM No permissions to access a key", driver.Denied, "grant ~lock:*"},
	{"Redis 7.2", "ERR ACL failure in script: User svc has no permissions to run the 'get' command" + place, driver.Denied, "grant +get"},
	{"Redis 7.4", "ERR ACL failure in script: User svc has no permissions to run the 'pubsub|numsub' command" + place, driver.Denied, "grant +pubsub|numsub"},
	{"Redis 8", "ERR ACL failure in script: No permissions to access a key" + place, driver.Denied, "grant ~lock:*"},
	{"Redis 8", "ERR ACL failure in script: No permissions to access a channel" + place, driver.Denied, "grant &lock:*"},
	{"Redis 8", "ERR This Redis command is not allowed from script" + place, driver.Refused, ""},
	{"Valkey 8", "ERR ACL failure in script: User svc has no permissions to run the 'set' command" + place, driver.Denied, "grant +set"},
	{"Valkey 8", "ERR Unknown command called from script" + place, driver.Refused, ""},
	{"Valkey 8", "ERR Unknown Valkey command called from script" + place, driver.Refused, ""},
	{"Valkey 9", "ERR This Valkey command is not allowed from script" + place, driver.Refused, ""},
	{"Valkey 9", "ERR ACL failure in script: No permissions to access database" + place, driver.Denied, "grant alldbs"},
	{"Valkey 9.1", "NOPERM No permissions to access database", driver.Denied, "grant alldbs"},
	{"Garnet", "ERR This instance has Lua scripting support disabled", driver.Refused, "NewPlain"},
	{"Tair", "ERR bad lua script for redis cluster, all the keys that the script uses should be passed using the KEYS array", driver.Refused, "script_check_enable"},
	{"Codis", old + "@user_script: 69: Write commands not allowed after non deterministic commands", driver.Refused, "Redis 5"},
	{"a cluster", "MOVED 1 127.0.0.1:1", driver.Refused, "redis+cluster://"},
	{"protected mode", "DENIED Redis is running in protected mode", driver.Denied, ""},
}

const (
	old   = "ERR Error running script (call to f_0a1b): @user_script:69: " // up to Redis 6.2
	place = " script: 5ca1ab1e, on @user_script:69."                       // since Redis 7
)

func TestServerErrorsAreClassifiedAcrossVersions(t *testing.T) {
	t.Parallel()
	s := newStore(t, "127.0.0.1:1", Options{})
	for _, r := range recorded {
		err := s.explain("n", reported(r.answer))
		f, _ := errors.AsType[*driver.Fault](fault(err))
		if kind := f.Kind; kind != r.kind || !strings.Contains(err.Error(), r.says) {
			t.Errorf("%s: %s: kind %d, want %d; message %q, want %q", r.server, r.answer, kind, r.kind, err, r.says)
		}
	}
}

// A candidate logs its store's error.
func TestUnknownAuthDoesNotQuoteThePassword(t *testing.T) {
	t.Parallel()
	s := newStore(t, "127.0.0.1:1", Options{})
	for _, response := range []string{
		"ERR unknown command `auth`, with args beginning with: `secret`, ",
		"ERR unknown command 'auth', with args beginning with: 'user' 'secret' ",
	} {
		err := fault(s.explain("n", reported(response)))
		f, _ := errors.AsType[*driver.Fault](err)
		if f.Kind != driver.Refused || strings.Contains(err.Error(), "secret") {
			t.Errorf("%s: kind %d and message %q, want a refusal without the password", response, f.Kind, err)
		}
	}
}

func TestQueriesOnAServerWithoutAuthDoNotQuoteThePassword(t *testing.T) {
	t.Parallel()
	server := serve(t, "--rename-command", "AUTH", "", "--rename-command", "HELLO", "")
	s := storeWith(t, &redis.Options{Addr: server.Addr(), Password: "secret"}, Options{})
	errs := map[string]error{"Names": nil}
	_, errs["Inspect"] = s.Inspect(t.Context(), "n")
	_, errs["KeyHolder"] = s.KeyHolder(t.Context(), "n")
	_, errs["Node"] = s.Node(t.Context())
	_, errs["Guard"] = s.NewGuard("return 1").Run(t.Context(), testHold{name: "n"}, nil)
	for _, err := range s.Names(t.Context(), "") {
		errs["Names"] = err
	}
	for method, err := range errs {
		f, isFault := errors.AsType[*driver.Fault](err)
		if !isFault || f.Kind != driver.Refused || strings.Contains(err.Error(), "secret") {
			t.Errorf("%s: %v, want a refusal without the password", method, err)
		}
	}
}

func TestRejectedLoginDiffersFromMissingPermission(t *testing.T) {
	t.Parallel()
	for answer, want := range map[string]bool{
		"WRONGPASS invalid username-password pair":             true,
		"NOAUTH Authentication required.":                      true,
		"ERR invalid password":                                 true,
		"ERR Protocol error: unauthenticated multibulk length": true,
		"NOPERM No permissions to access the 'WRONGPASS ' key": false,
		"ERR ACL failure in script: No permissions":            false,
		"LOADING Redis is loading the dataset in memory":       false,
	} {
		if _, got := errors.AsType[*loginError](fault(reported(answer))); got != want {
			t.Errorf("%s: rejected login = %v, want %v", answer, got, want)
		}
	}
}

func TestOnlyRecognizedErrorsAreOutages(t *testing.T) {
	t.Parallel()
	for want, errs := range map[bool][]error{
		true: {
			reported("LOADING Redis is loading the dataset in memory"), reported(old + "@user_script: 69: -OOM command not allowed"),
			reported("ERR max number of clients reached"), reported("ERR LOADING kvrocks is restoring the db from backup"),
			reported("CLUSTERDOWN The cluster is down"), reported("MASTERDOWN Link with MASTER is down"), reported("MISCONF Errors writing"),
			reported("no upstream host"), reported("upstream failure"), reported("ERR handle response, backend conn reset"),
			redis.ErrPoolTimeout, errors.New("redis: cluster topology contains a node that is not online"), &TooFewReplicasError{Need: 1},
		},
		false: {
			reported("ERR max requests limit exceeded"), reported("NEWCODE unknown"), reported("upstream protocol error"),
			reported("ERR unknown, with LOADING in its text"), redis.ErrClosed, x509.UnknownAuthorityError{}, errors.New("unexpected response"),
			reported("READONLY You can't write against a read only replica."), reported("REDIRECT 10.0.0.1:6379"), &TooFewReplicasError{},
			reported("CLUSTERDOWN Hash slot not served"), errors.New("redis: cluster has no nodes"),
		},
	} {
		for _, err := range errs {
			// Renewals and releases are retried only if the kind is Unavailable.
			if f, _ := errors.AsType[*driver.Fault](fault(err)); f.Kind != driver.Unavailable || driver.Outage(f) != want {
				t.Errorf("%v: kind %d, outage %v; want Unavailable, outage %v", err, f.Kind, driver.Outage(f), want)
			}
		}
	}
}

// twemproxy closes the connection on an unknown command, and go-redis starts with HELLO.
func TestProxyWithoutHelloIsDiagnosed(t *testing.T) {
	t.Parallel()
	proxy, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer proxy.Close()
	go func() {
		for {
			conn, err := proxy.Accept()
			if err != nil {
				return
			}
			_, _ = conn.Read(make([]byte, 1024))
			conn.Close()
		}
	}()
	s := storeWith(t, &redis.Options{Addr: proxy.Addr().String(), MaxRetries: -1}, Options{})
	_, joined := s.Join(t.Context(), "n", claim(long))
	_, inspected := s.Inspect(t.Context(), "n")
	for _, err := range []error{joined, inspected} {
		if err == nil || kindOf(err) != driver.Unavailable || !strings.Contains(err.Error(), "HELLO") {
			t.Errorf("it says %v", err)
		}
	}
}
