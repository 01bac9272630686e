//go:build unix

package e2e

import (
	"bufio"
	"bytes"
	"database/sql"
	"errors"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/mysqlstore"
)

// A permanent error is reported at once with its fix, and never starts the job without the lock.
func TestMySQLMistakes(t *testing.T) {
	t.Parallel()
	s := mysqlServer()
	bare, wrong := s.NewDatabase(), s.NewDatabase()
	s.Query("CREATE TABLE " + wrong + ".redlatch_locks (name VARCHAR(200) PRIMARY KEY)")
	user := s.NewUser("s3cret", "SELECT ON "+bare+".*")
	login, schema := user+":s3cret@tcp("+s.Addr()+")/", "\n"+strings.TrimSpace(mysqlstore.Schema)+"\n"
	for _, c := range []struct {
		url     string
		code    int
		message string
	}{
		{"mysql://root@" + s.Addr() + "/nowhere", codeUsage, "create that database"},
		{"mysql://root@" + s.Addr() + "/" + wrong, codeUsage, schema},
		{login + bare, codeDenied, schema + "GRANT SELECT, INSERT, UPDATE, DELETE ON `" + bare + "`.redlatch_locks TO `" + user + "`"},
		{login + wrong, codeDenied, "GRANT SELECT"},
		{login + bare + "?tls=true", codeUsage, "enable TLS on the server"},
		{login + bare + "?tls=s3cret", codeUsage, "the parameter tls"},
		{"jdbc:mysql://" + s.Addr() + "/" + bare + "?user=" + user + "&password=s3cret2", codeDenied, "check the user and the password"},
	} {
		p := start(t, c.url, "run", "--on-unavailable", "run", "--retry-start", "1h", "x", "--", "echo", "started").want(c.code)
		wantContains(t, p.err.String(), c.message)
		if p.out.String() != "" || strings.Contains(p.err.String(), "s3cret") || strings.Count(p.err.String(), "CREATE TABLE") > 1 {
			t.Errorf("%s: the output is %q and %q", c.url, p.out.String(), p.err.String())
		}
	}
}

func TestMySQLPasswordIsHidden(t *testing.T) {
	t.Parallel()
	s := mysqlServer()
	name := s.NewDatabase()
	user := s.NewUser("s3cret@/ s3cret:", "ALL ON "+name+".*")
	for _, url := range []string{
		user + ":s3cret@/ s3cret:@tcp(" + s.Addr() + ")/" + name,
		"jdbc:mysql://" + s.Addr() + "/" + name + "?password=s3cret@/ s3cret:&user=" + user,
	} {
		for _, args := range [][]string{{"config", "show"}, {"run", "-v", "--no-env", "x", "--", "env"}} {
			p := start(t, url, args...).want(0)
			if text := p.out.String() + p.err.String(); strings.Contains(text, "s3cret") || !strings.Contains(text, s.Addr()+"/"+name) {
				t.Errorf("redlatch %q printed %s", args, text)
			}
		}
	}
}

func TestDoctorOnMySQL(t *testing.T) {
	t.Parallel()
	s := servertest.MySQL(t, servertest.MySQLConfig{Args: []string{"--log-bin=binlog", "--sync-binlog=0", "--innodb-flush-log-at-trx-commit=1"}})
	user := s.NewUser("s3cret", "SELECT ON test.*")
	step := func(sql string, want map[string][2]string) {
		t.Helper()
		s.Query("USE test; " + strings.ReplaceAll(sql, "$user", user))
		found := examine(t, "mysql://"+user+":s3cret@"+s.Addr()+"/test")
		for check, w := range want {
			if got := found[check]; got.result != w[0] || !strings.Contains(got.reason, w[1]) {
				t.Errorf("%s = %+v, want %s: %s", check, got, w[0], w[1])
			}
		}
	}
	step("GRANT INSERT, UPDATE ON test.* TO $user",
		map[string][2]string{"lock": {"fail", "cannot create"}, "durability": {"warn", "sync_binlog"}, "cluster": {"ok", "neither"}})
	step("GRANT CREATE, DELETE ON test.* TO $user; GRANT REPLICATION CLIENT, REPLICATION SLAVE ON *.* TO $user; SET GLOBAL sync_binlog = 1",
		map[string][2]string{"lock": {"ok", "does not exist yet"}, "grants": {"ok", ""}, "durability": {"ok", ""}, "primary": {"ok", ""}, "fail-over": {"ok", ""}})
	if tables := s.Query("SHOW TABLES FROM test"); tables != "" {
		t.Errorf("doctor created %s", tables)
	}
	step(mysqlstore.Schema+"REVOKE DELETE ON test.* FROM $user; SET GLOBAL innodb_flush_log_at_trx_commit = 2, binlog_format = STATEMENT",
		map[string][2]string{"lock": {"ok", "test lock"}, "grants": {"warn", "DELETE"}, "durability": {"warn", "innodb_flush"}, "fail-over": {"warn", "statement"}})
	const addIndex = "ALTER TABLE redlatch_locks ADD INDEX (expires)"
	step("ALTER TABLE redlatch_locks DROP INDEX expires", map[string][2]string{"cleanup": {"warn", "no index"}})
	wantContains(t, start(t, s.URL(), "doctor").want(0).out.String(), addIndex)
	step(addIndex, map[string][2]string{"cleanup": {"ok", ""}})
	step("SET GLOBAL read_only = 1", map[string][2]string{"primary": {"fail", "read-only"}, "lock": {"fail", "read_only"}})
}

func TestMySQLWithOldCiphers(t *testing.T) {
	t.Parallel()
	certs, err := servertest.WriteHostCerts(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	// Go does not offer this cipher.
	s := servertest.MySQL(t, servertest.MySQLConfig{TLS: &certs, Args: []string{"--tls-version=TLSv1.2", "--ssl-cipher=ECDHE-ECDSA-AES256-SHA384"}})
	wantContains(t, start(t, s.URL(), "acquire", "--ttl", longTTL, "x").want(codeDenied).err.String(), "ssl-mode=DISABLED", "MySQL 8.0")
	start(t, s.URL()+"?ssl-mode=DISABLED", "acquire", "--ttl", longTTL, "x").want(0)
}

func TestMySQLLockedTableIsExplained(t *testing.T) {
	t.Parallel()
	s := mysqlServer()
	name := s.NewDatabase()
	url := "mysql://root@" + s.Addr() + "/" + name
	start(t, url, "acquire", "--ttl", longTTL, "first").want(0)
	dump, err := sql.Open("mysql", s.DSN(name))
	if err != nil {
		t.Fatal(err)
	}
	defer dump.Close()
	if _, err := dump.Exec("LOCK TABLES redlatch_locks READ"); err != nil {
		t.Fatal(err)
	}
	// On a slow machine, the wait can end before the first response.
	servertest.Eventually(t, servertest.Patience, "the error to name the remedy", func() bool {
		p := start(t, url, "run", "-w", "1s", "x", "--", "true").want(codeUnavailable)
		return strings.Contains(p.err.String(), "--single-transaction")
	})
}

func TestMySQLBackupRecipe(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../../../docs/stores/mysql.md")
	recipe := regexp.MustCompile("(?s)## Backups\n.*?```sh\n(.*?)```").FindSubmatch(page)
	if recipe == nil {
		t.Fatal("the manual has no backup recipe: ", err)
	}
	s, home := servertest.MySQL(t, servertest.MySQLConfig{}), t.TempDir()
	s.Query("CREATE DATABASE shop; CREATE TABLE shop.orders (body LONGTEXT); INSERT INTO shop.orders VALUES (REPEAT('x', 2000000))")
	url, file := "mysql://root@"+s.Addr()+"/shop", filepath.Join(home, "shop.sql.new")
	previous := filepath.Join(home, "shop.sql")
	host, port, _ := net.SplitHostPort(s.Addr())
	err = errors.Join(
		os.WriteFile(filepath.Join(home, ".my.cnf"), []byte("[client]\nuser=root\nprotocol=tcp\nhost="+host+"\nport="+port+"\n"), 0o600),
		os.Symlink(binary, filepath.Join(home, "redlatch")),
		os.WriteFile(previous, []byte("previous backup"), 0o600),
		syscall.Mkfifo(file, 0o600), // the dump stalls until it is read
	)
	if err != nil {
		t.Fatal(err)
	}
	startBackup := func() *proc {
		p := &proc{t: t, cmd: exec.Command("sh", "-ec", string(recipe[1])), ended: make(chan struct{})}
		p.cmd.Dir, p.cmd.Env = home, environ("HOME="+home, "PATH="+home+":"+os.Getenv("PATH"), urlVariable+"="+url)
		p.run()
		return p
	}
	wantPrevious := func(after string) {
		t.Helper()
		if got := contentsOf(t, previous); got != "previous backup" {
			t.Fatalf("after %s, the backup is %.40q, want the previous one", after, got)
		}
	}
	backup := startBackup()
	pipe, err := os.Open(file)
	if err != nil {
		t.Fatal(err)
	}
	defer pipe.Close()
	dump := bufio.NewReader(pipe)
	for line := ""; !strings.HasPrefix(line, "-- Dumping data"); {
		if line, err = dump.ReadString('\n'); err != nil {
			t.Fatalf("the dump has no data: %v: %s", err, backup.err.String())
		}
	}

	startBackup().want(codeHeld)
	wantPrevious("a run that found the lock held")
	start(t, url, "acquire", "--ttl", longTTL, "other").want(0)
	rest, err := io.ReadAll(dump)
	backup.want(0)
	if err != nil || !bytes.Contains(rest, []byte("Dump completed")) || bytes.Contains(rest, []byte("redlatch_locks")) {
		t.Errorf("the dump is incomplete or contains the locks: %v", err)
	}

	// The recipe has moved the pipe into the backup's place. Next, mysqldump fails to log in.
	err = errors.Join(
		os.Remove(previous),
		os.WriteFile(previous, []byte("previous backup"), 0o600),
		os.WriteFile(filepath.Join(home, ".my.cnf"), []byte("[client]\nuser=root\npassword=wrong\nprotocol=tcp\nhost="+host+"\nport="+port+"\n"), 0o600),
	)
	if err != nil {
		t.Fatal(err)
	}
	const dumpFailed = 2
	startBackup().want(dumpFailed)
	wantPrevious("a failed dump")
}
