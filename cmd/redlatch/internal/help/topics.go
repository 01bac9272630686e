package help

import (
	"fmt"
	"strings"
)

// A Topic is a help page that does not belong to one command.
type Topic struct{ Name, short, Text string }

// Topics lists the topics in display order.
var Topics = []Topic{
	{"store", "where locks are kept: URLs and their parameters", `Processes exclude each other when they lock the same name in the same store:

  redis://[user:password@]host[:6379][/db]     a Redis server; also valkey://
  rediss://[user:password@]host[:6379][/db]    the same with TLS; also
                                               valkeys://
  redis+unix:///run/redis.sock[?db=0]          a socket; also unix://,
                                               redis-socket://, redis+socket://
  redis+sentinel://s1[:26379],s2/SERVICE[/db]  the master that these Sentinels
                                               monitor; also redis-sentinel:,
                                               valkey+sentinel:; TLS:
                                               rediss+sentinel:,
                                               valkeys+sentinel:
  redis+cluster://h1[:6379],h2                 a Redis Cluster; also
                                               valkey+cluster:; TLS:
                                               rediss+cluster:, valkeys+cluster:
  redlock://[user:password@]h1[:6379],h2,h3    three or more independent
                                               servers; TLS: redlocks://. If
                                               their settings differ, repeat
                                               --store, or separate their URLs
                                               with spaces
  postgres://[user:password@]host/DATABASE     PostgreSQL; also postgresql://
  mysql://[user:password@]host/DATABASE        MySQL or MariaDB; also
                                               mariadb://, jdbc:mysql://, and
                                               Go's DSN, such as
                                               user:password@tcp(host)/DATABASE,
                                               whose password is not
                                               percent-encoded
  etcd://[user:password@]h1[:2379],h2[/PREFIX] an etcd cluster and a key prefix
                                               (redlatch); TLS: etcds://
  zk://[user:password@]h1[:2181],h2[/NODE]     a ZooKeeper ensemble and a root
                                               node (/redlatch); TLS: zks://.
                                               Its locks end with their process,
                                               so acquire and hold need another
                                               store
  ` + fileURL + `                                  an absolute directory on this
                                               host
  file:                                        this user's default directory on
                                               this host
  mem:                                         this process only, to try
                                               redlatch run

The store comes from --store, REDLATCH_URL or the configuration
(redlatch config --help), in that order. --store env:NAME reads the URL from the
variable NAME. There is no default store.

A command that redlatch suggests names the store, without its password. Commands
for operators, such as who and resume, take the password from REDLATCH_URL or
the configuration if that has the same URL. They reject a --profile whose store
REDLATCH_URL overrides.

Parameters follow a ? and are separated by &. For every server:

  username=NAME        authenticate as NAME
  password_file=FILE   read the password from FILE
  password_env=NAME    read the password from the variable NAME
  tls_ca=FILE          trust only these CA certificates (PEM)
  tls_cert=FILE        present this client certificate,
  tls_key=FILE         with this key
  skip_verify=true     accept any server certificate (insecure)
  ttl=DUR              set the default for --ttl

Files (up to 1 MiB) are read for each new connection, so they can be rotated.

For Redis:

  db=N                 use database N
  dial_timeout=DUR     limit one connection attempt to DUR
  max_connections=N    open at most N connections to each server
  replicas=N           require at least N replicas, even while they are down
  replicas=all         require every replica that Sentinel knows; add ttl=60s,
                       and check it with doctor
  replicas=0           wait for none, although a failover can then lose a lock
  eviction=accept      lock on a full server, although it can evict the lock
  restore=false        do not restore locks after a restart, or wait 2s for that
  master=NAME          Sentinel: the SERVICE, if it is not in the path
  sentinel_username=NAME
  sentinel_password_file=FILE
  sentinel_password_env=NAME
                       Sentinel: credentials for the Sentinels themselves
  node_timeout=DUR     Redlock: wait DUR for each server (4.75s)
  longest_ttl=DUR      Redlock: the longest TTL of any client (1m); a server
                       that is not durable cannot vote until it has been up that
                       long
  prefix=TEXT          prefix keys with TEXT (lock:), which may be empty
  key_template=TEXT    share another program's keys, such as app:{name}:lock
  plain=true           send no scripts, for servers and proxies that reject them

For files:

  others_may_write=true
                       accept a directory that other users can write to, such as
                       a Kubernetes emptyDir; they could remove or block any
                       lock

For ZooKeeper:

  session=DUR          the session timeout (34s); the longest TTL is two ticks
                       less
  tick=DUR             the servers' tickTime (2s); required if theirs is longer

For PostgreSQL: dial_timeout, search_path, schema, currentSchema and most of
libpq's parameters (sslmode, sslrootcert, passfile, options,
target_session_attrs, ...).

For MySQL:

  ssl-mode=MODE        DISABLED, PREFERRED (the default: TLS if the server
                       offers it), REQUIRED, VERIFY_CA or VERIFY_IDENTITY, which
                       tls_ca implies
  socket=FILE          connect through this socket
  dial_timeout=DUR     limit one connection attempt to DUR (5s)

An application's REDIS_URL or DATABASE_URL usually works unchanged. Known
parameters that tune a pool or driver are ignored. All others are honored or
rejected by name.

Separate parameters with &, not with a semicolon. Percent-encode special
characters in a user, password or value. For a password without a user, write
redis://:PASSWORD@host; redis://USER@host is a user without a password. Spaces,
line endings, quotes and a byte-order mark around a URL, variable or namespace
are removed, as are the line ending and blank lines after a password. A password
in --store is visible in ps: use REDLATCH_URL, password_file or password_env
instead. Messages never contain passwords.`},

	{"names", "rules for lock names", `A name is 1 to 200 bytes of UTF-8 that is printable in Unicode 15.0. It cannot
begin or end with a space or a /, or contain //. Every store compares names byte
by byte, so case matters. Names that contain ~redlatch/ are reserved for pauses,
job history and the audit trail.

Names are not hierarchical: a/b and a are independent locks. A / is useful for
grouping, as in redlatch ls nightly/ and [locks."nightly/*"] in the
configuration.

Other commands take no patterns. Those that look up a name that no lock or job
has exit with 64 if it contains /*, or if its *, ? or [ match other names. With
--literal, they accept it.

--namespace NS or REDLATCH_NAMESPACE prefixes every name with NS/, so that
production and staging can share a server. The prefix counts toward the 200
bytes. redlatch keys NAME prints where the store keeps a name.

A file store percent-encodes names, so different names never share a file, even
on a case-insensitive file system.`},

	{"durations", "how to write durations", `A duration is a number of seconds (-w 0.25) or a sequence of numbers with units:
500ms, 30s, 10m, 1h30m, 2d, 1w. A day is 24 hours and a week is 7 days. A number
above 3600 without a unit may have been meant as milliseconds. It is an error
for the TTL of a renewed lock, and otherwise causes a warning.`},

	{"json", "what --json prints", `With --json, a command prints one document on one line to stdout. Errors go to
stderr, as does the result of redlatch run, whose stdout belongs to the job.
"schema" identifies the document. Unknown values are null. Fields may be added;
a change in meaning gets a new version.

  redlatch.lock/v1      who, is-held: a lock, its holders and its waiters. For a
                        free name, "once" lists the runs of redlatch once;
                        "once_running" is true during such a run. A holder's
                        "fence" is its own; the lock's is the last one issued.
                        who and ls add "pause" if the job is paused
  redlatch.locks/v1     ls: "locks"; "more" if --limit omitted some; "partial"
                        and "unread" if some could not be read; "pauses"
  redlatch.run/v1       run, --result-file, and each term of elect: "outcome" is
                        ran, held, wait_timeout, done (once: already completed),
                        spent (once: no attempts left), lost, max_runtime,
                        unavailable, unlocked_run, paused, exec_failed,
                        interrupted or failed
  redlatch.once/v1      once --status and --reset: "state" is never, running,
                        done or failed; "last_failure" is the latest failed run
                        that may be retried; "forgotten" is true if --reset
                        deleted a record
  redlatch.leader/v1    elect --observe (one line per change), --http and
                        resign: "lock", and the leader, if any, in "name"
  redlatch.hold/v1      acquire, renew, hold: the token, fence and expiry
  redlatch.release/v1   release, hold --end: "outcome" is released or not_held
  redlatch.audit/v1     break, and each line of audit and of an audit log: a
                        recorded "outcome" is broken, resigned, reset, reserved,
                        extended, released, paused or resumed; "unconfirmed" is
                        true if the store may not have applied it
  redlatch.history/v1   history: each of "jobs" has a "state" (paused, late,
                        running, failed or ok) and its "runs", newest first;
                        "forgotten" is true if --forget deleted a history
  redlatch.pause/v1     pause: "until", the known "jobs" that it stops,
                        "running" locks
  redlatch.resume/v1    resume: "outcome" is resumed or not_paused; "remaining"
                        pauses
  redlatch.keys/v1      keys
  redlatch.serve/v1     serve, once it is listening
  redlatch.doctor/v1    doctor: each of "checks" has a "result" (ok, warn, fail
                        or unknown), a "reason" and an optional "fix"
  redlatch.acl/v1       doctor --acl
  redlatch.bench/v1     bench: fields that end in _us are whole microseconds
  redlatch.config/v1    config
  redlatch.version/v1   version
  redlatch.error/v1     "error": "code", "message" and an optional "hint". The
                        code is held, wait_timeout, paused, lost, max_runtime,
                        interrupted, unavailable, denied, usage, config,
                        internal, not_found, hook_failed or conflict

With REDLATCH_LOG=json, each message on stderr is a line of JSON with "time",
"level" (debug, info, warn, error) and "msg", even without --json.

Times are RFC 3339 in UTC; those of locks come from the store's clock. Fields
that end in _ms are whole milliseconds. A fence is less than 2^53.`},
}

// Page returns the topic's text with its heading.
func (t Topic) Page() string {
	return fmt.Sprintf("redlatch help %s - %s\n\n%s\n", t.Name, t.short, t.Text)
}

// FindTopic looks up a topic by name.
func FindTopic(name string) (Topic, bool) {
	for _, t := range Topics {
		if t.Name == name {
			return t, true
		}
	}
	return Topic{}, false
}

func topicList() string {
	var b strings.Builder
	for _, t := range Topics {
		fmt.Fprintf(&b, "  %-12s %s\n", t.Name, t.short)
	}
	return b.String()
}
