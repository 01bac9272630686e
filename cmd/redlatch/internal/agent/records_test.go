package agent

import (
	"testing"
	"time"
)

func TestLockWaitsOnlyForShortRecords(t *testing.T) {
	withAgent(t, func(t *testing.T, f *fixture) {
		load := f.call("once", `"name":"x","after_ms":3600000,"cache":true`).ok().id
		lock := f.send("acquire", `"name":"x"`)
		time.Sleep(10 * time.Second)
		f.call("release", `"hold":%d`, load).ok()
		f.receive(lock).fails("held").mentions("error.message", "a cache entry")
		f.call("acquire", `"name":"a","names":["x"]`).fails("held").mentions("error.message", "a cache entry")

		f.call("mark", `"name":"y","every_ms":20000`).ok()
		f.call("acquire", `"name":"y","wait_ms":0`).fails("held").mentions("error.message", "a mark")
		f.call("acquire", `"name":"y"`).ok()

		f.call("mark", `"name":"z","every_ms":120000`).ok()
		f.call("acquire", `"name":"z","wait_ms":180000`).ok()
	})
}

// The record is shorter than the whole wait, but longer than the rest of it.
func TestRecordThatOutlastsTheRestOfAWaitEndsIt(t *testing.T) {
	withAgent(t, func(t *testing.T, f *fixture) {
		const wait = time.Minute
		load := f.call("once", `"name":"x","after_ms":55000,"cache":true`).ok().id
		began := time.Now()
		lock := f.send("acquire", `"name":"x","wait_ms":%d`, wait.Milliseconds())
		time.Sleep(20 * time.Second)
		f.call("release", `"hold":%d`, load).ok()
		f.receive(lock).fails("held").mentions("error.message", "a cache entry")
		if took := time.Since(began); took >= wait {
			t.Errorf("the request took %v, want less than %v", took, wait)
		}
	})
}
