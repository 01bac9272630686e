//go:build unix

package released

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
)

// agent sends every operation and field of the agent protocol, and records the responses' fields.
func (s *script) agent() {
	s.invoke(nil, "pause", "--namespace", "agent", "--for", "1h", "--reason", "r", "paused")
	s.invoke(nil, "acquire", "--note", "n", "--label", "k=v", "agent/held")
	cmd := s.command(nil, "agent")
	in, inErr := cmd.StdinPipe()
	out, outErr := cmd.StdoutPipe()
	if err := errors.Join(inErr, outErr, cmd.Start()); err != nil {
		s.end(err)
		return
	}
	defer func() {
		in.Close()
		_ = cmd.Wait() // the responses show any failure
	}()
	responses, id := json.NewDecoder(out), 0
	send := func(op, state, fields string, args ...any) int {
		id++
		fmt.Fprintf(in, `{"id":%d,"op":%q%s}`+"\n", id, op, fmt.Sprintf(fields, args...))
		var response map[string]any
		if err := responses.Decode(&response); err != nil {
			s.end(fmt.Errorf("agent: %s: %w", op, err))
		}
		delete(response, "warnings")
		failure, failed := response["error"].(map[string]any)
		delete(failure, "hint") // which errors have hints is not part of the contract
		s.emit("agent %s: %s: error %t", op, state, failed)
		s.fields(fmt.Sprintf("agent %s: %s: ", op, state), response)
		return id
	}
	const hour = 3_600_000

	send("hello", "a later protocol", `,"protocol":1000`)
	send("hello", "valid", `,"protocol":1,"pid":%d,"program":"p","owner":"ann","namespace":"agent","foreign":false,"lifeline":false`, os.Getpid())
	send("ping", "always", "")
	send("ping", "an unknown field", `,"no_such_field":1`)

	hold := send("acquire", "free", `,"name":"a","ttl_ms":%d,"wait_ms":-1,"max_hold_ms":%[1]d,"margin_ms":1000,"note":"n","labels":{"k":"v"}`+
		`,"no_renew":true,"confirm":true,"kill":false,"pausable":true,"history":true,"expect_ms":%[1]d,"hold_at_least_ms":%[1]d`, hour)
	send("check", "held", `,"hold":%d,"wait_ms":0`, hold)
	send("renew", "held", `,"hold":%d,"ttl_ms":%d`, hold, 2*hour)
	send("who", "held", `,"name":"a"`)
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

	hold = send("once", "never", `,"name":"job","slot":"a","keep_ms":%d,"attempts":2,"fingerprint":"f"`, hour)
	send("release", "a result", `,"hold":%d,"value":"v"`, hold)
	send("once", "done", `,"name":"job","slot":"a"`)
	send("once", "another fingerprint", `,"name":"job","slot":"a","fingerprint":"g"`)
	send("reset", "done", `,"name":"job","slot":"a"`)
	hold = send("once", "one attempt", `,"name":"job","slot":"b","attempts":1`)
	send("release", "a failure", `,"hold":%d,"failed":true,"value":"v"`, hold)
	send("once", "spent", `,"name":"job","slot":"b","attempts":1`)
	hold = send("once", "a cache entry", `,"name":"entry","after_ms":%d,"failed_for_ms":%[1]d`, hour)
	send("release", "a binary result", `,"hold":%d,"value_base64":"/w=="`, hold)
	send("once", "a binary result", `,"name":"entry","after_ms":%d`, hour)
	send("once", "a calendar window", `,"name":"monthly","per":"month","tz":"Europe/Berlin","keep_failed":true`)
	send("mark", "first", `,"name":"event","every_ms":%d`, hour)
	send("mark", "second", `,"name":"event","every_ms":%d`, hour)
}
