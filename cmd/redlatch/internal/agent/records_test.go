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
