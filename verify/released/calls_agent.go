//go:build unix

package released

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
)

// An agent is a connection to "redlatch agent".
type agent struct {
	script    *script
	requests  io.Writer
	responses *json.Decoder
	id        int // of the last request
}

// withAgent calls f while an agent is running.
func (s *script) withAgent(f func(*agent)) {
	cmd := s.command(nil, "agent")
	in, inErr := cmd.StdinPipe()
	out, outErr := cmd.StdoutPipe()
	if err := errors.Join(inErr, outErr, cmd.Start()); err != nil {
		s.end(err)
		return
	}
	f(&agent{script: s, requests: in, responses: json.NewDecoder(out)})
	in.Close()
	_ = cmd.Wait() // the responses show any failure
}

// send makes one request, and returns its response.
func (a *agent) send(op, fields string, args ...any) map[string]any {
	a.request(op, fields, args...)
	return a.receive(op)
}

// request makes a request without waiting for its response.
func (a *agent) request(op, fields string, args ...any) {
	a.id++
	fmt.Fprintf(a.requests, `{"id":%d,"op":%q%s}`+"\n", a.id, op, fmt.Sprintf(fields, args...))
}

// receive returns the next response.
func (a *agent) receive(op string) (response map[string]any) {
	if err := a.responses.Decode(&response); err != nil {
		a.script.end(fmt.Errorf("agent: %s: %w", op, err))
	}
	return response
}

// record is like send, but records the response's fields and returns the request's ID.
func (a *agent) record(op, state, fields string, args ...any) int {
	response := a.send(op, fields, args...)
	delete(response, "warnings")
	failure, failed := response["error"].(map[string]any)
	delete(failure, "hint") // which errors have hints is not part of the contract
	a.script.emit("agent %s: %s: error %t", op, state, failed)
	a.script.fields(fmt.Sprintf("agent %s: %s: ", op, state), response)
	return a.id
}

const hour = 3_600_000

// agent sends every operation and field of the agent protocol.
func (s *script) agent() {
	s.invoke(nil, "pause", "--namespace", "agent", "--for", "1h", "--reason", "r", "paused")
	s.invoke(nil, "acquire", "--note", "n", "--label", "k=v", "agent/held")
	s.withAgent(func(a *agent) {
		s.agentLocks(a)
		agentJobs(a)
		agentLifetimes(a)
		s.agentFailedLoad(a)
		agentHandoffs(a)
	})
	s.withAgent(s.agentOutage)
}

func (s *script) agentLocks(a *agent) {
	send := a.record
	send("hello", "a later protocol", `,"protocol":1000`)
	send("hello", "valid", `,"protocol":1,"pid":%d,"program":"p","owner":"ann","namespace":"agent","foreign":false,"lifeline":false`, os.Getpid())
	send("ping", "always", "")
	send("ping", "an unknown field", `,"no_such_field":1`)

	hold := send("acquire", "free", `,"name":"a","ttl_ms":%d,"wait_ms":-1,"max_hold_ms":%[1]d,"margin_ms":1000,"note":"n","labels":{"k":"v"}`+
		`,"no_renew":true,"confirm":true,"kill":false,"pausable":true,"history":true,"expect_ms":%[1]d,"hold_at_least_ms":%[1]d`, hour)
	send("check", "held", `,"hold":%d,"wait_ms":0`, hold)
	send("renew", "held", `,"hold":%d,"ttl_ms":%d`, hold, 2*hour)
	send("who", "held", `,"name":"a"`)
	send("who", "brief", `,"name":"a","brief":true`)
	send("release", "held", `,"hold":%d`, hold)
	send("release", "released before", `,"hold":%d`, hold)
	send("cancel", "released before", `,"hold":%d`, hold)
	send("acquire", "sealed", `,"name":"a","wait_ms":0`)
	send("acquire", "held", `,"name":"held","max_attempts":1,"attempt_wait_ms":%d,"wait_ms":0`, hour)
	send("acquire", "paused", `,"name":"paused","pausable":true`)
	send("acquire", "shared", `,"name":"readers","shared":true`)
	hold = send("acquire", "slots", `,"name":"slots","slots":3,"weight":2`)
	send("acquire", "another mode", `,"name":"slots","slots":4,"wait_ms":0`)
	s.invoke(nil, "break", "--yes", "--now", "--reason", "r", "agent/slots")
	send("renew", "broken", `,"hold":%d`, hold)
}

func agentJobs(a *agent) {
	send := a.record
	hold := send("once", "never", `,"name":"job","slot":"a","keep_ms":%d,"attempts":2,"fingerprint":"f"`, hour)
	send("release", "a result", `,"hold":%d,"value":"v"`, hold)
	send("once", "done", `,"name":"job","slot":"a","keep_ms":3600000`)
	send("once", "another fingerprint", `,"name":"job","slot":"a","keep_ms":3600000,"fingerprint":"g"`)
	send("reset", "done", `,"name":"job","slot":"a"`)
	hold = send("once", "one attempt", `,"name":"job","slot":"b","keep_ms":3600000,"attempts":1`)
	send("release", "a failure", `,"hold":%d,"failed":true,"value":"v"`, hold)
	send("once", "spent", `,"name":"job","slot":"b","keep_ms":3600000,"attempts":1`)
	hold = send("once", "a cache entry", `,"name":"entry","after_ms":%d,"failed_for_ms":%[1]d`, hour)
	send("release", "a binary result", `,"hold":%d,"value_base64":"/w=="`, hold)
	send("once", "a binary result", `,"name":"entry","after_ms":%d`, hour)
	send("once", "a calendar window", `,"name":"monthly","per":"month","tz":"Europe/Berlin","keep_failed":true`)
	send("mark", "first", `,"name":"event","every_ms":%d`, hour)
	send("mark", "second", `,"name":"event","every_ms":%d`, hour)

	hold = send("acquire", "a schedule", `,"name":"scheduled","expect_at":"0 2 * * *","tz":"Asia/Tokyo","expect_within_ms":%d`, hour)
	step := send("once", "a step", `,"name":"step","slot":"a","keep_ms":3600000,"parent":%d`, hold)
	send("release", "interrupted", `,"hold":%d,"interrupted":true`, step)
	send("release", "a reason", `,"hold":%d,"failed":true,"reason":"r"`, hold)

	scheduled := fmt.Sprintf(`,"name":"timed","schedule":%q,"tz":"UTC"`, distantSchedule())
	hold = send("once", "a scheduled time", "%s", scheduled)
	send("release", "a scheduled time", `,"hold":%d`, hold)
	send("once", "a scheduled time is done", "%s", scheduled)

	hold = send("once", "a miss", fillRequest)
	send("release", "a loaded value", `,"hold":%d,"value":"v"`, hold)
	send("once", "a hit", fillRequest)
	send("once", "a job on a cache entry", `,"name":"cached","after_ms":%d`, hour)
	send("forget", "another value", `,"name":"cached","value":"w"`)
	send("forget", "that value", `,"name":"cached","value":"v"`)
	hold = send("once", "a miss with a fingerprint", fillRequest+`,"fingerprint":"f"`)
	send("release", "a value with a fingerprint", `,"hold":%d,"value":"v"`, hold)
	send("once", "a cache entry with another fingerprint", fillRequest+`,"fingerprint":"g"`)
	send("once", "a notice", `,"name":"notice@fill","after_ms":5000,"cache":true,"notice":true,"retry_ms":%d`, hour)
}

// agentLifetimes records cache entries whose values choose how long they are kept.
func agentLifetimes(a *agent) {
	const request = `,"name":"expiring","after_ms":86400000,"cache":true`
	hold := a.record("once", "a miss that accepts a lifetime", request)
	a.record("release", "a value that is not kept", `,"hold":%d,"value":"v","keep_for_ms":0`, hold)
	hold = a.record("once", "after a value that was not kept", request)
	a.record("release", "a value with a lifetime", `,"hold":%d,"value":"v","keep_for_ms":%d`, hold, hour)
	a.record("once", "a hit within the lifetime", request)
}

// agentFailedLoad records the grant of a cache entry that follows another caller's failed load.
func (s *script) agentFailedLoad(a *agent) {
	const request = `,"name":"failing","after_ms":86400000,"cache":true,"wait_ms":-1`
	hold := a.record("once", "a load that will fail", request)
	a.request("once", request)
	s.until("a waiter", func() bool {
		return strings.Contains(fmt.Sprint(a.send("who", `,"name":"failing"`)), "position:1")
	})
	a.request("release", `,"hold":%d,"failed":true`, hold)
	waited := false
	for range 2 { // the release and the grant are in any order
		if a.receive("once")["waited"] == true {
			waited = true
		}
	}
	s.emit("agent once: after a failed load: waited %t", waited)
}

// agentOutage records the error that tells a client to do without the store.
func (s *script) agentOutage(a *agent) {
	a.send("hello", `,"protocol":1,"store":%q`, "redis+unix://"+s.dir+"/no.sock")
	a.record("once", "no server", fillRequest+`,"retry_ms":1`)
}

func agentHandoffs(a *agent) {
	send := a.record
	hold := send("acquire", "several names", `,"name":"one","names":["two"]`)
	send("token", "several names", `,"hold":%d`, hold)
	send("acquire", "a candidate", `,"name":"leader","candidate":true`)

	hold = send("acquire", "to pass on", `,"name":"passed"`)
	send("token", "held", `,"hold":%d,"ttl_ms":%d`, hold, hour)
	token := a.send("token", `,"hold":%d,"ttl_ms":%d`, hold, hour)["token"]
	send("release", "detach", `,"hold":%d,"detach":true`, hold)
	hold = send("acquire", "a token", `,"name":"passed","token":%q`, token)
	send("guard", "a store without scripts", `,"hold":%d,"script":"return 1"`, hold)
	send("release", "resumed", `,"hold":%d`, hold)
	send("acquire", "a released token", `,"name":"passed","token":%q`, token)
}

// agentGuards records the operations that need Redis.
func agentGuards(a *agent, url string) {
	a.send("hello", `,"protocol":1,"store":%q`, url)
	hold := a.record("acquire", "on Redis", `,"name":"guarded"`)
	a.record("guard", "held", `,"hold":%d,"script":"return {1, KEYS[1], ARGV[1]}","keys":["k"],"args_base64":["/w=="]`, hold)
	a.record("guard", "a wrong script", `,"hold":%d,"script":"return +"`, hold)
}

// agentConversions records the operations of converted redis-py locks.
func agentConversions(a *agent, url string) {
	const request = `,"name":"converted","wait_ms":0,"outlive":true`
	a.record("hello", "isolated", convertedHello, url)
	hold := a.record("acquire_token", "free", request)
	a.record("acquire_token", "held", request)
	a.record("release", "a hold of acquire_token", `,"hold":%d`, hold)
	token := a.send("acquire_token", request)["token"]
	a.record("confirm", "no replicas", `,"name":"converted","token":%q,"ttl_ms":%d`, token, hour)
	a.record("release", "a name and a token", `,"name":"converted","token":%q`, token)
	a.record("release", "a name and a released token", `,"name":"converted","token":%q`, token)
	hold = a.record("acquire_token", "to detach", request)
	a.record("release", "detach with a lease", `,"hold":%d,"detach":true,"ttl_ms":%d`, hold, hour)
}

// agentConnections records the settings that a Redis URL cannot contain, and a rejected login.
func (s *script) agentConnections(url string) {
	s.withAgent(func(a *agent) {
		a.record("hello", "a connection", `,"protocol":1,"store":%q,"connection":{"sentinel_password":"p","system_roots":true`+
			`,"skip_hostname":true,"sentinel_tls":{"system_roots":true,"skip_hostname":true}}`, "rediss+sentinel://"+strings.TrimPrefix(url, "redis://")+"/master")
	})
	s.withAgent(func(a *agent) {
		a.send("hello", `,"protocol":1,"store":%q,"password":"wrong"`, url+"?username=known")
		a.record("acquire", "a wrong password", `,"name":"denied"`)
	})
}
