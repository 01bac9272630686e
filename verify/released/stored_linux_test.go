package released

import (
	"encoding/json"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/filestore"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/once"
	"github.com/redlatch/redlatch/schedule"
	"github.com/redlatch/redlatch/stores"

	_ "github.com/redlatch/redlatch/redisstore/redisurl"
)

// Each release's data is restored on a server whose clock resumes from the time of recording.
func TestRedisDataCompatibility(t *testing.T) {
	t.Parallel()
	eachRelease(t, "redis", func(t *testing.T, stored *Stored) {
		server := servertest.Redis(t, servertest.RedisConfig{Clock: true})
		server.ClockAhead(time.Until(time.UnixMicro(stored.Time)))
		for _, command := range stored.Commands {
			if _, err := server.Do(command...); err != nil {
				t.Fatalf("%q: %v", command, err)
			}
		}
		checkUpgrade(t, server.URL(), stored, 75) // Redis cannot detect that a holder crashed
		if stored.ConvertedToken != "" {
			checkConvertedLock(t, server.URL(), stored)
		}
	})
}

// checkConvertedLock checks that the lock of writeConvertedLock excludes others, that its token
// releases it, and that the next holder has a greater fence.
func checkConvertedLock(t *testing.T, url string, stored *Stored) {
	s, err := newScript(t.Context(), command(t), url)
	if err != nil {
		t.Fatal(err)
	}
	defer s.close()
	s.withAgent(func(a *agent) {
		const request = `,"name":"converted","wait_ms":0`
		a.send("hello", convertedHello, url)
		if refused := fmt.Sprint(a.send("acquire_token", request)); !strings.Contains(refused, "code:held") {
			t.Errorf("the converted lock is not held: %s", refused)
		}
		if released := a.send("release", `,"name":"converted","token":%q`, stored.ConvertedToken); released["error"] != nil {
			t.Errorf("releasing the converted lock: %v", released)
		}
		next := a.send("acquire_token", request)
		if fence, err := strconv.ParseUint(fmt.Sprint(next["fence"]), 10, 64); err != nil || fence <= stored.Fences["converted"] {
			t.Errorf("%v follows the fence %d", next, stored.Fences["converted"])
		}
	})
}

// The recorded leases have expired by the wall clock, so each release's directory is restored as if it had just been
// written in the current boot.
func TestFileDataCompatibility(t *testing.T) {
	t.Parallel()
	eachRelease(t, "files", func(t *testing.T, stored *Stored) {
		dir := filepath.Join(t.TempDir(), "locks")
		for name, text := range stored.Files {
			file := filepath.Join(dir, name)
			if err := os.MkdirAll(filepath.Dir(file), 0o700); err != nil {
				t.Fatal(err)
			}
			if err := os.WriteFile(file, []byte(inThisBoot(t, text)), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		checkUpgrade(t, "file:"+dir, stored, 0) // the kernel releases a crashed holder's lock
	})
}

func eachRelease(t *testing.T, kind string, test func(t *testing.T, stored *Stored)) {
	files, err := filepath.Glob("testdata/" + kind + "-*.json")
	if err != nil || len(files) == 0 {
		t.Fatalf("no recorded data for %s (%v)", kind, err)
	}
	for _, file := range files {
		t.Run(filepath.Base(file), func(t *testing.T) {
			text, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			var stored Stored
			if err := json.Unmarshal(text, &stored); err != nil {
				t.Fatal(err)
			}
			test(t, &stored)
		})
	}
}

var (
	bootID = regexp.MustCompile(`[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}`)
	anchor = regexp.MustCompile(`"anchor":\d+`)
)

// inThisBoot rewrites the boot ID and boot time in a lock file. The header line holds the time of
// the last change, from which the lock's clock resumes, and a checksum of that time and the body.
func inThisBoot(t *testing.T, text string) string {
	t.Helper()
	id, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err != nil {
		t.Fatal(err)
	}
	text = bootID.ReplaceAllString(text, strings.TrimSpace(string(id)))
	head, body, _ := strings.Cut(text, "\n")
	fields := strings.Fields(head)
	if len(fields) != 4 || fields[0] != "redlatch-queue" {
		return text // no timestamps
	}
	changed, err := strconv.ParseInt(fields[2], 10, 64)
	if err != nil {
		t.Fatal(err)
	}
	body = anchor.ReplaceAllString(body, fmt.Sprintf(`"anchor":%d`, changed-uptime(t).Microseconds()))
	return fmt.Sprintf("%s %s %s %08x\n%s", fields[0], fields[1], fields[2], crc32.ChecksumIEEE([]byte(body+fields[2])), body)
}

// uptime returns the boot clock as filestore reads it.
func uptime(t *testing.T) time.Duration {
	t.Helper()
	s, err := filestore.New(filepath.Join(t.TempDir(), "any"), filestore.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	node, err := s.Node(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return node.Uptime
}

// checkZonedRun looks for the run of writeZonedRun as a host in UTC. It uses the library, because the
// command can look only at the current time.
func checkZonedRun(t *testing.T, url string, start time.Time) {
	t.Helper()
	store, err := stores.Open(t.Context(), url, stores.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	locks, err := redlatch.New(store, redlatch.Config{})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = locks.Close(t.Context()) }()
	inUTC, err := schedule.Parse(zonedSchedule(start, time.UTC), "UTC")
	if err != nil {
		t.Fatal(err)
	}
	state, err := once.Look(t.Context(), locks, zonedJob, once.Scheduled(inUTC), start)
	if err != nil || state.Done == nil {
		t.Errorf("a host in UTC finds %+v, want the run of a host in Tokyo; error %v", state, err)
	}
}

// checkUpgrade uses a release's data with the current command. Tokens must still renew and release,
// holds must exclude other clients, and fences must keep increasing. crashed is the expected exit
// code for acquiring a lock whose holder crashed.
func checkUpgrade(t *testing.T, url string, stored *Stored, crashed int) {
	s, err := newScript(t.Context(), command(t), url)
	if err != nil {
		t.Fatal(err)
	}
	defer s.close()
	want := func(code int, args ...string) result {
		t.Helper()
		a := s.invoke(nil, args...)
		if a.code != code {
			t.Errorf("%q: exit code %d, want %d: %s", args, a.code, code, a.text)
		}
		return a
	}
	has := func(a result, parts ...string) {
		t.Helper()
		for _, part := range parts {
			if !strings.Contains(a.text, part) {
				t.Errorf("%s is missing in %s", part, a.text)
			}
		}
	}
	next := func(name string, args ...string) {
		t.Helper()
		a := want(0, append([]string{"acquire", "--json", name}, args...)...)
		if fence, err := strconv.ParseUint(a.field("fence"), 10, 64); err != nil || fence <= stored.Fences[name] {
			t.Errorf("%s: fence %s after %d", name, a.field("fence"), stored.Fences[name])
		}
	}

	has(want(0, "who", "--json", "kept"), fmt.Sprintf(`"fence":%d`, stored.Fences["kept"]), `"owner":"ann"`, `"note":"a note"`, `"labels":{"k":"v"}`)
	want(75, "acquire", "kept")
	want(0, "renew", "--ttl", "48h", "kept", stored.Tokens["kept"])
	has(want(0, "release", "--json", "kept", stored.Tokens["kept"]), `"outcome":"released"`)
	next("kept")

	want(75, "acquire", "waited-for")
	want(0, "release", "waited-for", stored.Tokens["waited for"])
	next("waited-for", "-w", servertest.Patience.String()) // queued behind a dead waiter

	want(0, "release", "readers", stored.Tokens["reader 1"])
	want(75, "acquire", "readers")
	want(0, "renew", "readers", stored.Tokens["reader 2"])
	want(0, "release", "readers", stored.Tokens["reader 2"])
	next("readers")

	want(75, "acquire", "--slots", "3", "permits")
	want(0, "release", "permits", stored.Tokens["permit 1"])
	next("permits", "--slots", "3", "--weight", "2")
	want(75, "acquire", "--slots", "3", "permits")
	want(0, "renew", "permits", stored.Tokens["permit 2"])

	want(75, "run", "closed", "--", "true")
	has(want(0, "who", "--json", "closed"), `"state":"sealed"`)
	want(75, "acquire", "taken")
	has(want(0, "who", "--json", "taken"), `"by":"ann"`, `"reason":"a reason"`)
	want(0, "break", "--yes", "--now", "--reason", "all is well", "taken")
	next("taken")

	has(want(0, "once", "--slot", "today", "--status", "--json", "job"), `"state":"done"`, `"attempts":[{`)
	want(0, "once", "--slot", "today", "--keep", "30d", "job", "--", "false") // skipped, so it cannot fail

	if stored.JobRecords {
		checkJobRecords(t, s)
	}
	if stored.Schedules {
		checkSchedule(t, s)
		checkCacheEntry(t, s)
	}
	if stored.ScheduledRuns {
		checkScheduledRun(t, s)
	}
	if !stored.ZonedRun.IsZero() {
		checkZonedRun(t, url, stored.ZonedRun)
	}
	if crashed != 0 {
		want(crashed, "acquire", "crashed")
		want(0, "break", "--yes", "--now", "--reason", "its process has crashed", "crashed")
	}
	next("crashed")
}
