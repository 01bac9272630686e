//go:build unix

package e2e

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/redlatch/redlatch/internal/testing/servertest"
)

// These tests use local servers that are configured like those of docs/stores/hosted.md.

func TestSupabaseTablesAreNotPublic(t *testing.T) {
	t.Parallel()
	url, conn := newDatabase(t)
	database().Query("CREATE ROLE anon; CREATE ROLE authenticated; CREATE ROLE service_role BYPASSRLS")
	execSQL(t, conn, "ALTER DEFAULT PRIVILEGES IN SCHEMA public GRANT ALL ON TABLES TO anon, authenticated, service_role")
	start(t, url, "run", "x", "--", "true").want(0)
	fenceSchema := contentsOf(t, "../../../fence/schema.sql")
	execSQL(t, conn, fenceSchema)
	wantAccess := func(result string) checkResult {
		t.Helper()
		got := examine(t, url)["access"]
		if got.result != result {
			t.Fatalf("access = %+v, want %s", got, result)
		}
		return got
	}
	wantAccess("ok")

	execSQL(t, conn, "GRANT ALL ON redlatch_locks TO anon, authenticated; GRANT SELECT ON redlatch_fences TO PUBLIC")
	open := wantAccess("fail")
	wantContains(t, open.fix, "public.redlatch_locks FROM anon, authenticated;", "public.redlatch_fences FROM PUBLIC;")
	execSQL(t, conn, open.fix)
	wantAccess("ok")
	start(t, url, "run", "x", "--", "true").want(0)

	execSQL(t, conn, "GRANT ALL ON redlatch_fences TO anon; ALTER TABLE redlatch_fences ENABLE ROW LEVEL SECURITY")
	wantAccess("ok")
	execSQL(t, conn, "CREATE POLICY everyone ON redlatch_fences USING (true);"+fenceSchema) // the schema leaves an existing table alone
	wantAccess("fail")
}

// tlsCluster starts a one-node cluster like Azure's. It announces its node by IP address, but its
// certificate lists only the name localhost.
func tlsCluster(t *testing.T) (addr string, certs servertest.Certs) {
	t.Helper()
	certs, err := servertest.WriteHostCerts(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	c := servertest.Cluster(t, servertest.ClusterConfig{Masters: 1, Replicas: -1, Redis: servertest.RedisConfig{
		ExtraTLS: &certs, Args: []string{"--tls-cluster", "yes", "--tls-ca-cert-file", certs.CA, "--cluster-announce-ip", "127.0.0.1"},
	}})
	return c.Nodes[0].TLSAddr(), certs
}

func TestClusterThatAnnouncesAddressesIsVerified(t *testing.T) {
	t.Parallel()
	addr, certs := tlsCluster(t)
	url := "rediss+cluster://" + addr + "?tls_ca=" + certs.CA
	start(t, url, "run", "x", "--", "true").want(0)
	if found := examine(t, url); found["connect"].result != "ok" || found["scripts"].result != "ok" {
		t.Errorf("doctor reports %+v", found)
	}
}

func TestAdviceKeepsTLS(t *testing.T) {
	t.Parallel()
	addr, certs := tlsCluster(t)
	wantContains(t, examine(t, "rediss://"+addr+"?tls_ca="+certs.CA)["mode"].fix, "use rediss+cluster://")
	wantContains(t, start(t, "rediss+cluster://"+addr, "who", "x").want(codeUnavailable).err.String(), "tls_ca=", "skip_verify=true")
}

func TestAdviceAvoidsDisabledCommands(t *testing.T) {
	t.Parallel()
	server := servertest.Redis(t, servertest.RedisConfig{
		Args:  []string{"--rename-command", "CONFIG", "", "--rename-command", "ACL", "", "--maxmemory", "1", "--maxmemory-policy", "volatile-lru"},
		Lines: []string{"user app on >pw ~* &* +@all -publish"},
	})
	found := examine(t, "redis://app:pw@"+server.Addr())
	wantContains(t, found["maxmemory-policy"].fix, "another server") // this one is full
	for _, check := range []string{"memory", "persistence", "rights"} {
		wantContains(t, found[check].fix, "console")
	}
	for check, got := range found {
		if strings.Contains(got.fix, "CONFIG ") || strings.Contains(got.fix, "ACL ") {
			t.Errorf("%s recommends a disabled command: %s", check, got.fix)
		}
	}
}

const tokenScript = "../../../examples/token/refresh-token.sh"

// The example's script replaces a token while a job runs, and the server then cuts its connections.
func TestTokenRecipeKeepsARunningJob(t *testing.T) {
	t.Parallel()
	script := contentsOf(t, tokenScript)
	dir := t.TempDir()
	token := filepath.Join(dir, "token")
	refresh := func(command ...string) error {
		return exec.Command("sh", append([]string{"-c", script, "refresh-token", token}, command...)...).Run()
	}
	server := servertest.Redis(t, servertest.RedisConfig{})
	rotate := func(password string) {
		t.Helper()
		do(t, server, "ACL SETUSER app on resetpass >"+password+" ~* &* +@all")
		if err := refresh("echo", password); err != nil {
			t.Fatal(err)
		}
	}
	rotate("first")
	flags := t.TempDir()
	job := start(t, "redis://app@"+server.Addr()+"?password_file="+token, "run", "--ttl", longTTL, "x", "--",
		"sh", "-c", `touch "$0/started"; until [ -e "$0/finish" ]; do sleep 0.05; done`, flags)
	servertest.Eventually(t, servertest.Patience, "the job's start", func() bool {
		_, err := os.Stat(flags + "/started")
		return err == nil
	})

	rotate("second")
	if refresh("false") == nil || refresh("true") == nil {
		t.Error("the script succeeded without a token")
	}
	if files, err := os.ReadDir(dir); err != nil || len(files) != 1 {
		t.Errorf("the directory has %v, %v; want only the token", files, err)
	}
	do(t, server, "CLIENT KILL USER app")
	replaceFile(t, flags+"/finish", "")
	job.want(0)
	start(t, server.URL(), "run", "x", "--", "true").want(0) // the release reached the server
}

// rewriteScripts starts a proxy that passes the arguments of each EVAL to rewrite, which may modify them.
func rewriteScripts(t *testing.T, server *servertest.RedisServer, rewrite func(args []string)) (url string) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	serve := func(client net.Conn) {
		defer client.Close()
		upstream, err := net.Dial("tcp", server.Addr())
		if err != nil {
			return
		}
		defer upstream.Close()
		go func() { _, _ = io.Copy(client, upstream) }()
		requests := bufio.NewReader(client)
		for args := readRequest(requests); args != nil; args = readRequest(requests) {
			if strings.EqualFold(args[0], "eval") {
				rewrite(args)
			}
			request := fmt.Appendf(nil, "*%d\r\n", len(args))
			for _, arg := range args {
				request = fmt.Appendf(request, "$%d\r\n%s\r\n", len(arg), arg)
			}
			_, _ = upstream.Write(request)
		}
	}
	go func() {
		for client, err := l.Accept(); err == nil; client, err = l.Accept() {
			go serve(client)
		}
	}()
	return "redis://" + l.Addr().String()
}

// readRequest returns nil at the end of the connection.
func readRequest(r *bufio.Reader) (args []string) {
	var count, size int
	if _, err := fmt.Fscanf(r, "*%d\n", &count); err != nil {
		return nil
	}
	for range count {
		if _, err := fmt.Fscanf(r, "$%d\n", &size); err != nil {
			return nil
		}
		arg := make([]byte, size+len("\r\n"))
		if _, err := io.ReadFull(r, arg); err != nil {
			return nil
		}
		args = append(args, string(arg[:size]))
	}
	return args
}

// ElastiCache Serverless and Tair's proxy reject scripts without keys.
func TestDoctorWhenScriptsNeedAKey(t *testing.T) {
	t.Parallel()
	server := servertest.Redis(t, servertest.RedisConfig{Lines: []string{"user app on >pw ~lock:* &* +@all -acl -multi"}})
	url := rewriteScripts(t, server, func(args []string) {
		if args[2] == "0" {
			args[1] = "return redis.error_reply('ERR Lua scripts without any input keys are not supported.')"
		}
	})
	found := examine(t, strings.Replace(url, "//", "//app:pw@", 1))
	for _, check := range []string{"scripts", "rights", "lock"} {
		if found[check].result != "ok" {
			t.Errorf("%s = %+v, want ok", check, found[check])
		}
	}
}

// ElastiCache Serverless is reported to deny TIME in scripts, as every server denies SAVE.
func TestPlainModeIsAdvisedWhenScriptsCannotReadTheClock(t *testing.T) {
	t.Parallel()
	url := rewriteScripts(t, servertest.Redis(t, servertest.RedisConfig{}), func(args []string) {
		args[1] = strings.ReplaceAll(args[1], "'TIME'", "'SAVE'")
	})
	wantContains(t, start(t, url, "run", "x", "--", "true").want(codeUsage).err.String(), "?plain=true")
	if lock := examine(t, url)["lock"]; !strings.Contains(lock.reason, "?plain=true") || lock.fix != "" {
		t.Errorf("lock = %+v, want plain mode as the only remedy", lock)
	}
	start(t, url+"?plain=true", "run", "x", "--", "true").want(0)
}
