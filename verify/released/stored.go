//go:build unix

package released

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/redlatch/redlatch/internal/testing/servertest"
)

// Stored is a snapshot of the data that a release wrote to a store.
type Stored struct {
	Tokens map[string]string `json:"tokens"` // tokens of detached holds, by label
	Fences map[string]uint64 `json:"fences"`

	JobRecords bool `json:"job_records,omitempty"` // it includes a history, a pause and audit events
	Schedules  bool `json:"schedules,omitempty"`   // it includes a schedule, kept output and a cache entry

	ScheduledRuns  bool   `json:"scheduled_runs,omitempty"`  // it includes a run of once --schedule
	ConvertedToken string `json:"converted_token,omitempty"` // the token of a converted redis-py lock, if it includes one

	ZonedRun time.Time `json:"zoned_run,omitzero"` // the start of a run that has a zone record, if it includes one

	Time     int64      `json:"time,omitempty"`     // server time of the snapshot, in Unix microseconds
	Commands [][]string `json:"commands,omitempty"` // Redis commands that recreate the data, with TTLs in milliseconds

	Files map[string]string `json:"files,omitempty"` // file contents by path
}

const day = "24h" // lease length; tests resume from the recorded time, so it never expires

// populate creates every kind of lock in the store and calls f while the processes that own some of
// them are still running.
func (s *script) populate(stored *Stored, f func()) {
	stored.Tokens, stored.Fences = make(map[string]string), make(map[string]uint64)
	keep := func(as string, args ...string) {
		a := s.invoke(nil, slices.Concat([]string{"acquire", "--json", "--ttl", day, "--owner", "ann"}, args)...)
		stored.Tokens[as] = a.field("token")
		if _, err := fmt.Sscan(a.field("fence"), new(uint64)); err != nil {
			s.end(fmt.Errorf("acquire %q: %s", args, a.text))
		}
	}
	keep("kept", "--note", "a note", "--label", "k=v", "kept")
	keep("reader 1", "--shared", "readers")
	keep("reader 2", "--shared", "readers")
	keep("permit 1", "--slots", "3", "--weight", "2", "permits")
	keep("permit 2", "--slots", "3", "permits")
	keep("waited for", "waited-for")
	s.invoke(nil, "run", "--hold-at-least", day, "closed", "--", "true")
	s.invoke(nil, "acquire", "taken")
	s.invoke(nil, "break", "--yes", "--reason", "a reason", "--owner", "ann", "--take", "--for", day, "taken")
	s.invoke(nil, "once", "--slot", "today", "--keep", "30d", "--attempts", "3", "job", "--", "true")
	s.writeJobRecords()
	s.writeSchedule()
	s.writeCacheEntry()
	s.writeScheduledRun(distantSchedule())
	stored.ZonedRun = time.Now()
	s.writeZonedRun(stored.ZonedRun)
	stored.JobRecords, stored.Schedules, stored.ScheduledRuns = true, true, true

	waiter := s.command(nil, "run", "--ttl", day, "-w", "forever", "waited-for", "--", "true")
	if err := waiter.Start(); err != nil {
		s.end(err)
		return
	}
	s.until("a waiter", func() bool {
		return strings.Contains(s.invoke(nil, "who", "--json", "waited-for").text, `"position":1`)
	})
	s.during(begun, []string{"run", "--ttl", day, "crashed", "--", "sh", "-c", "echo BEGUN; exec sleep 3600"}, func(string) {
		for _, name := range []string{"kept", "readers", "permits", "waited-for", "closed", "taken", "crashed"} {
			var doc struct{ Fence uint64 }
			if err := json.Unmarshal([]byte(s.invoke(nil, "who", "--json", name).text), &doc); err != nil {
				s.end(err)
			}
			stored.Fences[name] = doc.Fence
		}
		f()
	})
	_ = waiter.Process.Kill()
	_ = waiter.Wait()
}

// writeJobRecords stores a history with a success and a failure, a pause and its audit event.
func (s *script) writeJobRecords() {
	s.invoke(nil, "run", "--expect", "25h", "recorded", "--", "true")
	s.invoke(nil, "run", "--history", "recorded", "--", "sh", "-c", "exit 3")
	s.invoke(nil, "pause", "--for", day, "--owner", "ann", "--reason", "an upgrade", "paused/")
}

// writeSchedule stores a history with a schedule, and the reason and output of a failure.
func (s *script) writeSchedule() {
	s.invoke(nil, "run", "--expect-at", "0 2 1 * *", "--expect-within", "2h", "--tz", "Asia/Tokyo", "--keep-output", "scheduled",
		"--", "sh", "-c", "echo disk full; kill -KILL $$")
}

const scheduledJob = "nightly"

// distantSchedule returns a cron expression in UTC whose times do not pass during a test.
func distantSchedule() string { return fmt.Sprintf("0 %d * * *", (time.Now().UTC().Hour()+12)%24) }

// scheduledRun returns the arguments of a run of scheduledJob. It exits with 75 if the job is running.
func scheduledRun(cron string, command ...string) []string {
	return append([]string{"once", "--schedule", cron, "--tz", "UTC", "-E", "75", "-n", scheduledJob, "--"}, command...)
}

func (s *script) writeScheduledRun(cron string) { s.invoke(nil, scheduledRun(cron, "true")...) }

const zonedJob = "zoned"

// zonedSchedule returns a cron expression for a zone. Its latest time is the same instant in every
// zone, about 12 hours before start.
func zonedSchedule(start time.Time, zone *time.Location) string {
	return fmt.Sprintf("0 %d * * *", start.Add(-12*time.Hour).In(zone).Hour())
}

var tokyo = time.FixedZone("Asia/Tokyo", 9*60*60)

// writeZonedRun stores a scheduled run that a host in UTC finds only through its zone record.
func (s *script) writeZonedRun(start time.Time) {
	s.invoke(nil, "once", "--schedule", zonedSchedule(start, tokyo), "--tz", tokyo.String(), zonedJob, "--", "true")
}

// convertedHello starts an agent as redlatch.redis_py does. Its argument is the server's URL.
const convertedHello = `,"protocol":1,"store":"%s?prefix=","foreign":true,"isolated":{}`

// writeConvertedLock leaves a lock as a converted acquire does after its process has exited.
func (s *script) writeConvertedLock(url string, stored *Stored) {
	s.withAgent(func(a *agent) {
		a.send("hello", convertedHello, url)
		hold := a.send("acquire_token", `,"name":"converted","ttl_ms":%d,"no_renew":true,"outlive":true`, 24*hour)
		fence, err := strconv.ParseUint(fmt.Sprint(hold["fence"]), 10, 64)
		if err != nil {
			s.end(fmt.Errorf("acquire_token: %v", hold))
		}
		stored.ConvertedToken, stored.Fences["converted"] = fmt.Sprint(hold["token"]), fence
	})
}

// fillRequest asks the agent for an entry that the lock store itself caches.
const fillRequest = `,"name":"cached","after_ms":86400000,"cache":true,"wait_ms":-1`

func (s *script) writeCacheEntry() {
	s.withAgent(func(a *agent) {
		a.send("hello", `,"protocol":1`)
		a.send("once", fillRequest)
		a.send("release", `,"hold":%d,"value":"a cached value"`, a.id)
	})
}

// StoreOnServer runs a release against an empty server and returns the resulting data.
func StoreOnServer(ctx context.Context, binary string, server *servertest.RedisServer) (*Stored, error) {
	s, err := newScript(ctx, binary, server.URL())
	if err != nil {
		return nil, err
	}
	defer s.close()
	stored := &Stored{}
	s.populate(stored, func() {
		s.writeConvertedLock(server.URL(), stored)
		if err := stored.dump(server); err != nil {
			s.end(err)
		}
	})
	return stored, context.Cause(s.ctx)
}

// dump records the data as commands. It avoids DUMP, whose format older servers cannot read.
func (d *Stored) dump(server *servertest.RedisServer) error {
	now, err := server.Do("TIME")
	if err != nil {
		return err
	}
	var seconds, micros int64
	if _, err := fmt.Sscan(fmt.Sprint(now.([]any)[0], " ", now.([]any)[1]), &seconds, &micros); err != nil {
		return err
	}
	d.Time = seconds*1e6 + micros
	keys, err := server.Do("KEYS", "*")
	if err != nil {
		return err
	}
	sorted := texts(keys)
	slices.Sort(sorted)
	for _, key := range sorted {
		kind, err := server.Do("TYPE", key)
		if err != nil {
			return err
		}
		read, write := []string{"GET", key}, []string{"SET", key}
		switch kind {
		case "hash":
			read, write = []string{"HGETALL", key}, []string{"HSET", key}
		case "set":
			read, write = []string{"SMEMBERS", key}, []string{"SADD", key}
		case "zset":
			read, write = []string{"ZRANGE", key, "0", "-1", "WITHSCORES"}, []string{"ZADD", key}
		}
		value, err := server.Do(read...)
		if err != nil {
			return err
		}
		content := texts(value)
		if kind == "zset" {
			for i := 0; i < len(content); i += 2 { // ZADD takes the score first
				content[i], content[i+1] = content[i+1], content[i]
			}
		}
		left, err := server.Do("PTTL", key)
		if err != nil {
			return err
		}
		d.Commands = append(d.Commands, append(write, content...), []string{"PEXPIRE", key, fmt.Sprint(left)})
	}
	for _, word := range slices.Concat(d.Commands...) {
		if !utf8.ValidString(word) {
			return fmt.Errorf("%q is not valid UTF-8 and cannot be stored as JSON", word)
		}
	}
	return nil
}

func texts(reply any) []string {
	all, ok := reply.([]any)
	if !ok {
		return []string{fmt.Sprint(reply)}
	}
	var words []string
	for _, one := range all {
		words = append(words, fmt.Sprint(one))
	}
	return words
}

// StoreInFiles runs a release against a new directory and returns the resulting files.
func StoreInFiles(ctx context.Context, binary string) (*Stored, error) {
	s, err := newScript(ctx, binary, "")
	if err != nil {
		return nil, err
	}
	defer s.close()
	stored := &Stored{Files: make(map[string]string)}
	s.populate(stored, func() {
		dir := filepath.Join(s.dir, "locks")
		err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
			if err != nil || !d.Type().IsRegular() || d.Name() == "spare" { // spare only reserves disk space
				return err
			}
			text, err := os.ReadFile(path)
			if errors.Is(err, fs.ErrNotExist) {
				return nil
			}
			if !utf8.Valid(text) {
				err = errors.Join(err, fmt.Errorf("%s is not valid UTF-8 and cannot be stored as JSON", path))
			}
			name, _ := filepath.Rel(dir, path)
			stored.Files[name] = string(text)
			return err
		})
		if err != nil {
			s.end(err)
		}
	})
	return stored, context.Cause(s.ctx)
}
