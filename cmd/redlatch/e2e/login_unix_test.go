//go:build unix

package e2e

import (
	"strings"
	"testing"
	"time"

	"github.com/redlatch/redlatch/internal/testing/servertest"
)

func TestSuggestionWorksWithAnotherLogin(t *testing.T) {
	t.Parallel()
	server := servertest.Redis(t, servertest.RedisConfig{Password: "other"})
	do(t, server, "ACL SETUSER job on >jobpw ~* &* +@all")
	do(t, server, "ACL SETUSER ops on >opspw ~* &* +@all")
	job, ops := environ(urlVariable+"=redis://job:jobpw@"+server.Addr()), environ(urlVariable+"=redis://ops:opspw@"+server.Addr())
	suggested := "redis://job@" + server.Addr()
	startEnv(t, ops, "pause", "report", "--for", "1h").want(0)
	wantContains(t, startEnv(t, job, "run", "report", "--", "true").want(codeHeld).err.String(), "--store "+suggested)
	wantContains(t, startEnv(t, environ(), "who", "--store", suggested, "report").want(codeDenied).err.String(), "your own login")
	for _, unreadable := range []string{"?password_file=/no/such/file", "?password_env=NO_SUCH_VARIABLE"} {
		startEnv(t, ops, "who", "--store", suggested+unreadable, "report").want(0)
	}
	const notice = `redlatch: using the configured login of user "ops", because the login in --store has no password and was denied` + "\n"
	resumed := startEnv(t, ops, "resume", "--store", suggested, "report").want(0).err.String()
	if strings.Count(resumed, notice) != 1 {
		t.Errorf("resume printed %q, want %q once", resumed, notice)
	}
	startEnv(t, job, "run", "report", "--", "true").want(0)
}

func TestAnotherLoginIsUsedWhileARedlockServerIsDown(t *testing.T) {
	t.Parallel()
	url, servers := redlockURL(t, 3)
	for _, server := range servers[1:] {
		do(t, server, "ACL SETUSER ops on >opspw ~* &* +@all")
	}
	servers[0].Kill()
	ops := environ(urlVariable + "=" + strings.Replace(url, "//", "//ops:opspw@", 1))
	p := startEnv(t, ops, "who", "--store", strings.Replace(url, "//", "//job@", 1), "report").want(0)
	wantContains(t, p.err.String(), `login of user "ops"`)
}

func TestNoticeOfAnotherLoginNamesTheDefaultUser(t *testing.T) {
	t.Parallel()
	addr := servertest.Redis(t, servertest.RedisConfig{Password: "secret"}).Addr()
	p := startEnv(t, environ(urlVariable+"=redis://:secret@"+addr), "who", "--json", "--store", "redis://job@"+addr, "report").want(0)
	wantContains(t, p.err.String(), `login of user "default"`)
	document(t, p.out.String())
}

// A hidden failed login can lock the job's account, and a gateway can select the data by the user.
func TestMySQLKeepsItsUser(t *testing.T) {
	t.Parallel()
	server := servertest.MySQL(t, servertest.MySQLConfig{})
	job, ops := server.NewUser("jobpw", "ALL ON test.*"), server.NewUser("opspw", "ALL ON test.*")
	address := "@" + server.Addr() + "/test"
	env := environ(urlVariable + "=mysql://" + ops + ":opspw" + address)
	startEnv(t, env, "who", "report").want(0)
	p := startEnv(t, env, "who", "--store", "mysql://"+job+address, "report").want(codeDenied)
	wantContains(t, p.err.String(), "your own login")
}

func TestStoreThatNeedsNoPasswordKeepsItsUser(t *testing.T) {
	t.Parallel()
	server := servertest.Redis(t, servertest.RedisConfig{})
	do(t, server, "ACL SETUSER viewer on >pw ~* &* +@all -@write")
	viewer := environ(urlVariable + "=redis://viewer:pw@" + server.Addr())
	startEnv(t, viewer, "pause", "--store", "redis://"+server.Addr(), "report", "--for", "1h").want(0)
	if text := startEnv(t, viewer, "who", "--store", "redis://"+server.Addr(), "report").want(0).err.String(); strings.Contains(text, "login") {
		t.Errorf("who printed %q, but kept its user", text)
	}
}

func TestDoctorLogsInAsAJobWould(t *testing.T) {
	t.Parallel()
	addr := servertest.Redis(t, servertest.RedisConfig{Password: "secret"}).Addr()
	env := environ(urlVariable + "=redis://:secret@" + addr)
	startEnv(t, env, "run", "--store", "redis://"+addr, "x", "--", "true").want(codeDenied)
	startEnv(t, env, "doctor", "--store", "redis://"+addr).want(codeDenied)
}

func TestMistakesWithSentinelsAreNamed(t *testing.T) {
	t.Parallel()
	sentinel := servertest.Sentinel(t, servertest.ReplicatedConfig{Replicas: 1, Sentinels: 1, DownAfter: time.Hour}).Sentinels[0]
	commands := [][]string{{"run", "x", "--", "true"}, {"who", "x"}, {"ls"}}
	for _, args := range commands {
		wantContains(t, start(t, "redis://"+sentinel.Addr(), args...).want(codeUsage).err.String(), "redis+sentinel://")
	}
	do(t, sentinel, "ACL SETUSER default resetpass >watch")
	url := "redis+sentinel://:watch@" + sentinel.Addr() + "/" + servertest.Service
	for _, store := range []string{url, url + "?sentinel_password_file=" + fileWith(t, "wrong")} {
		for _, args := range commands {
			wantContains(t, start(t, store, args...).want(codeDenied).err.String(), "sentinel_password_env", "sentinel_kwargs")
		}
	}
}
