//go:build unix

package released

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/redlatch/redlatch/internal/testing/servertest"
)

// Answers runs the command in known states, on a file store and on server, and lists what scripts
// can observe: exit codes, JSON fields and their types, and environment variables.
//
// The state labels and line formats in this file are keys in testdata/answers.txt. Do not reword
// them.
func Answers(ctx context.Context, binary string, server *servertest.RedisServer) (lines []string, err error) {
	s, err := newScript(ctx, binary, "")
	if err != nil {
		return nil, err
	}
	defer s.close()
	recordTimeouts := s.startTimeouts()
	for _, part := range []func(){s.misuse, s.holds, s.queries, s.patterns, s.runs, s.backgroundProcesses, s.onces, s.scheduledRuns, s.elections, s.breaks, s.flocks, s.settings, s.records, s.dashboard, s.agent} {
		part()
	}
	s.servers(server)
	recordTimeouts()
	if err := context.Cause(s.ctx); err != nil {
		return nil, err
	}
	return sortedSet(s.lines), nil
}

// script is a series of invocations. If one cannot be started, the context is canceled and the rest
// do nothing.
type script struct {
	binary, dir string
	env         []string
	ctx         context.Context
	end         context.CancelCauseFunc
	background  sync.WaitGroup
	lines       []string
}

// newScript returns a script with its own directory and environment. If url is empty, it uses a
// file store in that directory.
func newScript(ctx context.Context, binary, url string) (*script, error) {
	dir, err := os.MkdirTemp("", "redlatch-script-")
	if err != nil {
		return nil, err
	}
	if url == "" {
		url = "file:" + dir + "/locks"
	}
	s := &script{binary: binary, dir: dir}
	s.ctx, s.end = context.WithCancelCause(ctx)
	s.env = []string{
		"PATH=" + os.Getenv("PATH"), "HOME=" + dir, "TMPDIR=" + dir, "TZ=UTC", "REDLATCH_URL=" + url,
	}
	if !strings.HasPrefix(url, "zk:") { // ZooKeeper's session timeout caps the TTL
		s.env = append(s.env, "REDLATCH_TTL=10m") // outlasts any stall of the machine
	}
	return s, nil
}

func (s *script) close() {
	s.end(nil)
	s.background.Wait()
	os.RemoveAll(s.dir)
}

func (s *script) emit(format string, args ...any) {
	s.lines = append(s.lines, fmt.Sprintf(format, args...))
}

// result is the exit code and output of one invocation.
type result struct {
	code int
	text string // stdout and stderr
}

// field returns the named field of the last JSON document that contains it.
func (a result) field(name string) string {
	value := ""
	for line := range strings.Lines(a.text) {
		var doc map[string]any
		if json.Unmarshal([]byte(line), &doc) == nil && doc[name] != nil {
			value = fmt.Sprint(doc[name])
			if n, ok := doc[name].(float64); ok {
				value = strconv.FormatFloat(n, 'f', -1, 64)
			}
		}
	}
	return value
}

func (s *script) command(env []string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(s.ctx, s.binary, args...)
	cmd.Env = append(slices.Clone(s.env), env...)
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	cmd.WaitDelay = servertest.Patience
	return cmd
}

// invoke runs the command without recording the result.
func (s *script) invoke(env []string, args ...string) result {
	var text bytes.Buffer
	cmd := s.command(env, args...)
	cmd.Stdout, cmd.Stderr = &text, &text
	if err := cmd.Run(); cmd.ProcessState == nil {
		s.end(fmt.Errorf("%q: %w", args, err))
		return result{}
	}
	return result{cmd.ProcessState.ExitCode(), text.String()}
}

// call runs the command and records its exit code and JSON fields. state labels the condition that
// determines the exit code.
func (s *script) call(state string, args ...string) result { return s.callWith(nil, state, args...) }

func (s *script) callWith(env []string, state string, args ...string) result {
	a := s.invoke(env, args...)
	s.emit("redlatch %s: %s: exit code %d", args[0], state, a.code)
	s.documents(args[0], a.text)
	return a
}

func (s *script) documents(verb, text string) {
	for line := range strings.Lines(text) {
		var doc map[string]any
		if json.Unmarshal([]byte(line), &doc) == nil {
			schema, ok := doc["schema"].(string)
			switch {
			case !ok:
				verb, schema = "any verb", "a message with REDLATCH_LOG=json"
			case doc["error"] != nil && len(doc) == 2:
				verb = "any verb" // which errors have hints is not part of the contract
			}
			s.fields(fmt.Sprintf("redlatch %s: %s: ", verb, schema), doc)
		}
	}
}

// enumFields matches the fields whose values programs compare.
var enumFields = regexp.MustCompile(`\.(state|outcome|mode|code)$`)

// fields records the path and type of each non-null field.
func (s *script) fields(where string, v any) {
	switch v := v.(type) {
	case map[string]any:
		for name, value := range v {
			s.fields(where+"."+name, value)
		}
	case []any:
		s.emit("%s[] list", where)
		for _, one := range v {
			s.fields(where+"[]", one)
		}
	case string:
		s.emit("%s string", where)
		if enumFields.MatchString(where) {
			s.emit("%s is %s", where, v)
		}
	case float64:
		s.emit("%s number", where)
	case bool:
		s.emit("%s boolean", where)
	}
}

// begun is printed by child commands when they start. It appears in none of redlatch's own
// messages, which may precede it.
const begun = "BEGUN"

// during starts a command, waits for it to print text, calls f with the output so far, and then
// terminates it.
func (s *script) during(text string, args []string, f func(printed string)) {
	printed := &printed{}
	cmd := s.command(nil, args...)
	cmd.Stdout, cmd.Stderr = printed, printed
	if err := cmd.Start(); err != nil {
		s.end(err)
		return
	}
	over := make(chan struct{})
	s.background.Go(func() { _ = cmd.Wait(); close(over) }) // termination is expected
	s.until(fmt.Sprintf("%q from %q", text, args), func() bool { return strings.Contains(printed.String(), text) })
	f(printed.String())
	_ = cmd.Process.Signal(syscall.SIGTERM)
	<-over
}

// until polls done until it returns true or times out.
func (s *script) until(what string, done func() bool) {
	pause := 10 * time.Millisecond
	for limit := time.Now().Add(servertest.Patience); s.ctx.Err() == nil && !done(); pause = min(2*pause, 200*time.Millisecond) {
		if time.Now().After(limit) {
			s.end(fmt.Errorf("still waiting for %s", what))
		}
		time.Sleep(pause)
	}
}

// printed is an output buffer that is safe for concurrent use.
type printed struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (p *printed) Write(b []byte) (int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.text.Write(b)
}

func (p *printed) String() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.text.String()
}

// startTimeouts starts calls that time out waiting for a lock. They run in the background because
// their timeout also limits store responses and so cannot be short. The returned function records
// their results.
func (s *script) startTimeouts() (list func()) {
	s.invoke(nil, "acquire", "busy")
	calls := [][]string{
		{"acquire", "--json", "-w", "4", "busy"},
		{"run", "--json", "-w", "4", "busy", "--", "true"},
		{"wait", "--json", "--timeout", "4", "busy"},
	}
	answers := make([]result, len(calls))
	var all sync.WaitGroup
	for i, args := range calls {
		all.Go(func() { answers[i] = s.invoke(nil, args...) })
	}
	return func() {
		all.Wait()
		for i, a := range answers {
			s.emit("redlatch %s: the wait is in vain: exit code %d", calls[i][0], a.code)
			s.documents(calls[i][0], a.text)
		}
	}
}

func (s *script) misuse() {
	s.call("always", "version", "--json")
	s.call("no such command", "no-such-command", "--json")
	s.call("no such flag", "who", "--json", "--no-such-flag")
	s.call("a name that cannot be", "who", "--json", "a//b")
	s.callWith([]string{"REDLATCH_URL="}, "REDLATCH_URL is empty", "who", "--json", "x")
	s.call("no server", "who", "--json", "--store", "redis+unix://"+s.dir+"/no.sock", "x")
}

func (s *script) holds() {
	token := s.call("free", "acquire", "--json", "--owner", "ann", "--label", "k=v", "--note", "n", "deploy").field("token")
	s.call("held", "acquire", "--json", "deploy")
	s.call("held, -E 9", "acquire", "-E", "9", "deploy")
	s.call("held by its token", "renew", "--json", "deploy", token)
	s.callWith([]string{"REDLATCH_TOKEN=" + token}, "held by REDLATCH_TOKEN", "renew", "deploy")
	s.callWith([]string{"REDLATCH_LEASE=" + token, "REDLATCH_LOCK=deploy"}, "held by REDLATCH_LEASE", "renew", "deploy")
	s.call("held by its token", "release", "--json", "deploy", token)
	s.call("released before", "release", "--json", "deploy", token)
	s.call("released before", "renew", "--json", "deploy", token)
	for variable := range strings.FieldsSeq(s.call("free, --export", "acquire", "--export", "exported").text) {
		if name, _, ok := strings.Cut(variable, "="); ok {
			s.emit("redlatch acquire: --export sets %s", name)
		}
	}
	s.during(begun, []string{"run", "other", "--", "sh", "-c", "echo BEGUN; exec sleep 3600"}, func(string) {
		pid := s.invoke(nil, "who", "--json", "other").pid()
		s.call("free, --for-pid", "acquire", "--json", "--for-pid", pid, "kept")
	})
	s.until("the release of an exited process's lock", func() bool { return s.invoke(nil, "is-held", "kept").code == 1 })

	s.call("free", "hold", "--json", "--for", "1h", "window")
	s.call("reserved", "hold", "--json", "--for", "1h", "window")
	s.call("reserved, --extend", "hold", "--json", "--for", "2h", "--extend", "window")
	s.call("reserved", "who", "--json", "window")
	s.call("reserved, --end", "hold", "--json", "--end", "window")
	s.call("free, --end", "hold", "--json", "--end", "window")
}

// pid returns the process ID of the first holder.
func (a result) pid() string {
	var doc struct{ Holders []struct{ PID int } }
	if json.Unmarshal([]byte(a.text), &doc) != nil || len(doc.Holders) == 0 {
		return ""
	}
	return strconv.Itoa(doc.Holders[0].PID)
}

func (s *script) queries() {
	s.invoke(nil, "acquire", "--owner", "ann", "--label", "k=v", "--note", "n", "asked")
	s.invoke(nil, "acquire", "--slots", "3", "slots")
	waiting := exec.CommandContext(s.ctx, s.binary, "run", "-w", "forever", "--label", "k=v", "asked", "--", "true")
	waiting.Env = s.env
	if err := waiting.Start(); err != nil {
		s.end(err)
		return
	}
	s.until("a waiter", func() bool { return strings.Contains(s.invoke(nil, "who", "--json", "asked").text, `"position":1`) })
	s.call("held", "who", "--json", "asked")
	s.call("held", "show", "asked")
	s.call("always", "ls", "--json")
	s.call("always", "ls", "-o", "ndjson")
	_ = waiting.Process.Kill()
	_ = waiting.Wait()
	s.call("free", "who", "--json", "nobody's")
	s.call("slots", "who", "--json", "slots")
	s.call("held", "is-held", "--json", "asked")
	s.call("free", "is-held", "--json", "nobody's")
	s.call("free", "wait", "--json", "nobody's")
	s.call("always", "keys", "--json", "asked")
}

func (s *script) runs() {
	s.call("free", "run", "--json", "job", "--", "true")
	s.call("the command ends with 3", "run", "--json", "job", "--", "sh", "-c", "exit 3")
	s.call("the command is killed", "run", "--json", "job", "--", "sh", "-c", "kill -KILL $$")
	s.call("held", "run", "--json", "asked", "--", "true")
	s.call("held, --skip-ok", "run", "--skip-ok", "asked", "--", "true")
	s.call("--max-runtime is over", "run", "--json", "--max-runtime", "0.1", "job", "--", "sleep", "3600")
	s.call("no such program", "run", "--json", "job", "--", "no-such-program")
	s.call("no program", "run", "--json", "job", "--", s.dir)
	s.invoke(nil, "run", "--result-file", s.dir+"/result", "job", "--", "true")
	result, err := os.ReadFile(s.dir + "/result")
	if err != nil {
		s.end(err)
	}
	s.documents("run --result-file", string(result))
	for line := range strings.Lines(s.invoke([]string{"REDLATCH_NAMESPACE=ns"}, "run", "job", "--", "env").text) {
		if name, _, _ := strings.Cut(line, "="); strings.HasPrefix(name, "REDLATCH_") && name != "REDLATCH_TTL" { // set by newScript
			s.emit("redlatch run: the command has %s", name)
		}
	}
	s.callWith([]string{"REDLATCH_LOG=json"}, "REDLATCH_LOG is json", "run", "-v", "job", "--", "true")
	s.invoke(nil, "run", "--hold-at-least", "1h", "closed", "--", "true")
	s.call("closed", "run", "--json", "closed", "--", "true")
	s.call("closed", "who", "--json", "closed")
	s.during(begun, []string{"run", "outer", "--", "sh", "-c", "echo BEGUN; exec " + s.binary + " run --reentrant --result-file " + s.dir + "/inner outer -- sleep 3600"}, func(string) {
		s.call("held", "run", "--json", "outer", "--", "true")
	})
}

func (s *script) patterns() {
	s.call("a pattern", "is-held", "--json", "none/*")
	s.call("a pattern, --literal", "is-held", "--json", "--literal", "none/*")
}

func (s *script) backgroundProcesses() {
	s.call("a background process is stopped", "run", "--json", "--history", "--wait-background=false", "background", "--", "sh", "-c", "sleep 3600 &")
	s.call("a background process was stopped", "history", "--json", "background")
	s.call("--wait-background", "run", "--json", "--wait-background", "background", "--", "sh", "-c", "true &")
}

func (s *script) onces() {
	s.call("never", "once", "--json", "--slot", "a", "--status", "daily")
	s.call("never", "once", "--json", "--slot", "a", "--keep", "30d", "--attempts", "3", "daily", "--", "true")
	s.call("done", "once", "--json", "--slot", "a", "--keep", "30d", "daily", "--", "true")
	s.call("done, --done-exit-code", "once", "--slot", "a", "--keep", "30d", "--done-exit-code", "9", "daily", "--", "true")
	s.call("done", "once", "--json", "--slot", "a", "--status", "daily")
	s.call("done", "who", "--json", "daily@a")
	s.call("done, --reset", "once", "--json", "--slot", "a", "--reset", "--yes", "daily")
	s.call("the command ends with 3", "once", "--json", "--slot", "b", "--keep", "30d", "--attempts", "1", "daily", "--", "sh", "-c", "exit 3")
	s.call("tried too often", "once", "--json", "--slot", "b", "--keep", "30d", "--attempts", "1", "daily", "--", "true")
	s.call("tried", "once", "--json", "--slot", "b", "--status", "daily")
	s.call("the command ends with 3, --keep-failed", "once", "--slot", "c", "--keep", "30d", "--keep-failed", "daily", "--", "sh", "-c", "exit 3")
	s.call("failed", "once", "--json", "--slot", "c", "--status", "daily")
	s.during(begun, []string{"once", "--per", "month", "monthly", "--", "sh", "-c", "echo BEGUN; exec sleep 3600"}, func(string) {
		s.call("running", "once", "--json", "--per", "month", "--status", "monthly")
		s.call("running", "once", "--json", "--per", "month", "monthly", "--", "true")
	})
}

func (s *script) scheduledRuns() {
	once := []string{"once", "--json", "--schedule", distantSchedule(), "--tz", "UTC"}
	call := func(state string, args ...string) result { return s.call(state, slices.Concat(once, args)...) }
	s.during(begun, slices.Concat(once, []string{"timed", "--", "sh", "-c", "echo BEGUN; exec sleep 3600"}), func(string) {
		call("scheduled, running", "-n", "timed", "--", "true")
		s.call("a scheduled job is running", "run", "timed", "--", "true")
	})
	call("scheduled, the command ends with 3", "timed", "--", "sh", "-c", "exit 3")
	call("scheduled, the command reads REDLATCH_SCHEDULED", "timed", "--", "printenv", "REDLATCH_SCHEDULED")
	call("scheduled, the command reads REDLATCH_PERIOD", "period", "--", "printenv", "REDLATCH_PERIOD")
	call("scheduled, done", "timed", "--", "false")
	call("scheduled, done, --status", "--status", "timed")
	s.call("a scheduled job is done", "who", "--json", "timed")
	s.call("a scheduled job is done", "history", "--json", "timed")
	for _, cron := range []string{"0 23 L * *", "0 9 * * 0#1", "0 9 * * sunday"} {
		s.call("the schedule "+cron, "run", "--expect-at", cron, "--tz", "UTC", "expected", "--", "true")
	}
}

var httpAddress = regexp.MustCompile(`http://127\.0\.0\.1:\d+`)

func (s *script) elections() {
	leader := []string{"elect", "--owner", "ann", "--advertise", "here:1", "--http", "0", "boss", "--", "sh", "-c", "echo BEGUN; exec sleep 3600"}
	s.during(begun, leader, func(printed string) {
		status, text := s.request(httpAddress.FindString(printed), http.MethodGet, "/", "", nil)
		s.emit("redlatch elect: --http answers %d", status)
		s.documents("elect --http", text)
		s.during("{", []string{"elect", "--json", "--observe", "boss"}, func(line string) { s.documents("elect --observe", line) })
		s.call("led", "resign", "--json", "boss")
	})
	s.call("nobody leads", "resign", "--json", "boss")
	s.call("no leader holds it", "resign", "--json", "asked")
	s.call("one term", "elect", "--json", "--once", "term", "--", "sh", "-c", "exit 3")
	s.call("one term, --history", "elect", "--once", "--history", "--keep-output", "term", "--", "sh", "-c", "echo text; exit 3")
	s.call("a term failed", "history", "--json", "term")
}

func (s *script) breaks() {
	log := "--audit-log=" + s.dir + "/audit"
	fence := s.invoke(nil, "acquire", "--json", "stuck").field("fence")
	s.call("held, --dry-run", "break", "--json", "--dry-run", "stuck")
	s.call("held, not confirmed", "break", "--json", "stuck")
	s.call("held by another fence", "break", "--json", "--fence", "1", "--reason", "r", "stuck")
	s.call("held by that fence", "break", "--json", log, "--fence", fence, "--reason", "r", "--take", "--for", "1h", "stuck")
	s.call("taken", "who", "--json", "stuck")
	s.call("free", "break", "--json", "--yes", "--reason", "r", "nobody's")
	s.call("one was broken", "audit", "--json", log)
	s.call("no log is named", "audit", "--json")

	lost := make(chan result, 1)
	s.background.Go(func() {
		lost <- s.invoke(nil, "run", "--json", "robbed", "--", "sh", "-c", "touch "+s.dir+"/robbed; exec sleep 3600")
	})
	s.until("a command under a lock", func() bool { _, err := os.Stat(s.dir + "/robbed"); return err == nil })
	s.invoke(nil, "break", "--yes", "--now", "--reason", "r", "robbed")
	a := <-lost
	s.emit("redlatch run: the lock is lost: exit code %d", a.code)
	s.documents("run", a.text)
}

func (s *script) flocks() {
	free, held := s.dir+"/free", s.dir+"/held"
	s.invoke(nil, "acquire", strings.TrimPrefix(held, "/"))
	for _, options := range []string{
		"-n -x -o -F -E 9", "-w 3600 -e --verbose", "-s --nb --close --conflict-exit-code 9", "--shared --wait 3600 --no-fork",
		"--exclusive --nonblock", "--timeout 3600",
	} {
		s.call("free, "+options, slices.Concat([]string{"flock"}, strings.Fields(options), []string{free, "true"})...)
	}
	s.call("free, -c", "flock", free, "-c", "exit 3")
	s.during(begun, []string{"flock", held, "sh", "-c", "echo BEGUN; exec sleep 3600"}, func(string) {
		s.call("held, -n", "flock", "-n", held, "true")
		s.call("held, -n -E 9", "flock", "-n", "-E", "9", held, "true")
	})
}

// settings records the effect of configuration files and environment variables.
func (s *script) settings() {
	file := filepath.Join(s.dir, "config.toml")
	text := "namespace = 'a'\n[defaults]\nnote = 'b'\n[locks.'x*']\nnote = 'c'\n[profile.p]\nnamespace = 'd'\n[profile.p.defaults]\nnote = 'e'\n"
	jobs := filepath.Join(s.dir, "jobs.toml")
	jobsText := "[defaults]\nexpect_at = '0 2 * * *'\nexpect_within = '2h'\ntz = 'Asia/Tokyo'\nkeep_output = true\nwait_background = true\n"
	if err := errors.Join(os.WriteFile(file, []byte(text), 0o600), os.WriteFile(jobs, []byte(jobsText), 0o600)); err != nil {
		s.end(err)
		return
	}
	s.configured("")
	s.configured("",
		"REDLATCH_NAMESPACE=a", "REDLATCH_KEY_TEMPLATE=a:{name}", "REDLATCH_AUDIT_LOG=/a", "REDLATCH_TTL=1h", "REDLATCH_WAIT=1h",
		"REDLATCH_OWNER=ann", "REDLATCH_LABELS=a=b,c=d")
	s.configured("REDLATCH_CONFIG", "REDLATCH_CONFIG="+file)
	s.configured("REDLATCH_PROFILE", "REDLATCH_CONFIG="+file, "REDLATCH_PROFILE=p")
	s.configured("job settings", "REDLATCH_CONFIG="+jobs)
	s.call("there are files", "config", "path", "--json", "--config", file)
	s.call("there is none", "config", "init", "--config", s.dir+"/new.toml")
	s.call("there is one", "config", "init", "--config", s.dir+"/new.toml")
	s.call("no such profile", "config", "show", "--json", "--profile", "none")
	s.call("for one lock", "config", "show", "--json", "x")
}

// configured records the effective settings in env and their origins. source is the variable that
// selects a file or profile, if any.
func (s *script) configured(source string, env ...string) {
	var doc struct {
		Values []struct{ Key, Value, Origin string }
	}
	a := s.invoke(env, "config", "show", "--json")
	if err := json.Unmarshal([]byte(a.text), &doc); err != nil {
		s.end(fmt.Errorf("config show: %w in %q", err, a.text))
	}
	for _, v := range doc.Values {
		switch {
		case v.Key == "store", v.Key == "ttl" && v.Value != "1h": // set by newScript
		case v.Origin == "default" && len(env) == 0, strings.HasPrefix(v.Origin, "REDLATCH_") && len(env) > 0:
			s.emit("setting %s = %q by %s", v.Key, v.Value, v.Origin)
		case v.Origin != "default" && source != "":
			s.emit("setting %s = %q by %s", v.Key, v.Value, source)
		}
	}
}

// servers records the behavior that requires a Redis server.
func (s *script) servers(server *servertest.RedisServer) {
	url := server.URL()
	for _, command := range [][]string{
		{"SET", "lock:foreign", "somebody", "PX", "3600000"},
		{"ACL", "SETUSER", "known", "on", ">secret", "~*", "&*", "+@all"},
	} {
		if _, err := server.Do(command...); err != nil {
			s.end(err)
			return
		}
	}
	s.call("held by another program", "who", "--json", "--store", url, "foreign")
	s.callWith([]string{"PW=wrong"}, "a wrong password", "who", "--json", "--store", url+"?username=known&password_env=PW", "x")
	s.call("always", "keys", "--json", "--store", url, "x")
	s.withAgent(func(a *agent) { agentGuards(a, url) })
	s.withAgent(func(a *agent) { agentConversions(a, url) })
	s.agentConnections(url)
	s.withAgent(func(a *agent) {
		a.record("hello", "a password", `,"protocol":1,"store":%q,"password":"secret"`, url+"?username=known")
		a.record("acquire", "a password", `,"name":"with-password"`)
	})
	for key, value := range map[string]string{"maxmemory": "100mb", "maxmemory-policy": "allkeys-lru"} {
		if _, err := server.Do("CONFIG", "SET", key, value); err != nil {
			s.end(err)
			return
		}
	}
	s.call("a server that evicts locks", "doctor", "--json", "--watch", "0.1", "--store", url)
	s.call("--acl", "doctor", "--json", "--acl", "--store", url)
}
