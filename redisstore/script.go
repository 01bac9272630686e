package redisstore

import (
	"context"
	"crypto/sha1"
	_ "embed"
	"encoding/hex"
	"fmt"
	"strconv"
	"strings"

	"github.com/redis/go-redis/v9"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/lease"
)

// scripts implements the operations in Lua, with one round trip each.
type scripts struct {
	client   conn
	replicas *replicas // nil unless Options.Replicas is set
}

func (s scripts) over(client conn) operations { return scripts{client, s.replicas} }

func (s scripts) join(ctx context.Context, keys []string, j joinRequest) (reply, error) {
	args := forClient(j.args())
	if !j.Vote && s.replicas == nil {
		r, err := parseResult(joinScript.run(ctx, s.client, keys, args...))
		return r.of(j), err
	}
	behind, err := s.replicas.wait(ctx, s.client)
	if err != nil {
		return reply{}, err
	}
	server, err := serverOf(ctx, s.client, keys[0])
	if err != nil {
		return reply{}, err
	}
	var info *redis.StringCmd
	r, err := parseResult(joinScript.runThen(ctx, server, false, func(pipe redis.Pipeliner) {
		behind.add(ctx, pipe, server)
		if j.Vote {
			info = pipe.Info(ctx, "server")
		}
	}, keys, args...))
	reloadSlots(ctx, s.client, err)
	if err == nil && r.state == "held" {
		err = behind.confirmed()
	}
	if err == nil && j.Vote {
		r.info, err = info.Result()
	}
	return r.of(j), err
}

func (s scripts) leave(ctx context.Context, keys []string, l leaveRequest) (reply, error) {
	args := forClient(l.args())
	if s.replicas != nil && l.lasting {
		return s.leaveReplicated(ctx, keys, l, args)
	}
	run := leaveScript.run
	if l.own() {
		run = leaveScript.runOnce // mutant: release-sent-once
	}
	r, err := parseResult(run(ctx, s.client, keys, args...))
	r.once = l.own()
	return r, err
}

// args returns the arguments of join.lua.
func (j joinRequest) args() []string {
	return []string{
		lease.TokenHead(j.ID), lease.TokenTail(j.Owner), decimal(j.TTL.Milliseconds()), flag(j.plain()),
		flag(!j.NoWait), flag(j.OnSeal == lease.SealFail), strconv.Itoa(j.MaxWaiters), strconv.FormatUint(j.Fence, 10), strconv.Itoa(j.Room),
		j.channel, j.marker, flag(j.Hint), strconv.Itoa(j.Capacity()), strconv.Itoa(share(j.Claim)), decimal(j.Age.Microseconds()),
	}
}

func (l leaveRequest) args() []string {
	return []string{
		l.id, l.only, l.remember, tombstoneText, decimal(l.seal.For.Milliseconds()), l.sealText(), l.seal.Victim, flag(l.foreign),
		l.news, flag(l.broken()),
	}
}

var tombstoneText = decimal(lease.Tombstone.Milliseconds())

func decimal(n int64) string { return strconv.FormatInt(n, 10) }

// forClient converts arguments for go-redis.
func forClient(args []string) []any {
	all := make([]any, len(args))
	for i, arg := range args {
		all[i] = arg
	}
	return all
}

// leaveReplicated removes a claim and waits for replicas. The reply is valid even if too few
// acknowledge it.
func (s scripts) leaveReplicated(ctx context.Context, keys []string, l leaveRequest, args []any) (reply, error) {
	behind, err := s.replicas.wait(ctx, s.client)
	if err != nil {
		return reply{}, err
	}
	server, err := serverOf(ctx, s.client, keys[0])
	if err != nil {
		return reply{}, err
	}
	r, err := parseResult(leaveScript.runThen(ctx, server, l.own(), func(pipe redis.Pipeliner) { behind.add(ctx, pipe, server) }, keys, args...))
	reloadSlots(ctx, s.client, err)
	r.once = l.own()
	if err == nil {
		err = undone(behind.confirmed()) // mutant: release-replicas
	}
	return r, err
}

// undone wraps the error of a leave that was applied but not replicated.
func undone(err error) error {
	if err == nil {
		return nil
	}
	return &driver.Fault{Kind: driver.Unavailable, Done: true, Err: fmt.Errorf("the lock was released, but a failover may restore it: %w", err)}
}

func (s scripts) renew(ctx context.Context, all []renewal) ([]reply, []error) {
	calls := make([]call, len(all))
	for i, r := range all {
		calls[i] = call{keys: r.keys, args: []any{
			r.token.ID, r.token.String(), strconv.FormatUint(r.token.Ticket, 10), r.ttl.Milliseconds(), strconv.FormatUint(r.fence, 10),
		}}
	}
	replies, errs := make([]reply, len(all)), make([]error, len(all))
	for i, ran := range s.runAll(ctx, renewScript, false, calls) {
		if isMigrating(s.client, ran.err) {
			ran = s.renewMigrating(ctx, all[i])
		}
		replies[i], errs[i] = parseResult(ran.fields, ran.err)
		if errs[i] == nil && replies[i].state == "held" {
			errs[i] = ran.behind.confirmed() // mutant: renewal-replicas
		}
	}
	return replies, errs
}

// runAll runs the calls in one pipeline. With Replicas on a cluster it uses one pipeline per
// master, because WAIT must use the same connection as the writes.
func (s scripts) runAll(ctx context.Context, script script, once bool, calls []call) []ran {
	if s.replicas == nil || clusterOf(s.client) == nil {
		return script.runAll(ctx, s.client, s.replicas, once, calls)
	}
	all := make([]ran, len(calls))
	of := make(map[conn][]int)
	for i, c := range calls {
		server, err := serverOf(ctx, s.client, c.keys[0])
		if err != nil {
			all[i].err = err
			continue
		}
		of[server] = append(of[server], i)
	}
	for server, some := range of {
		its := make([]call, len(some))
		for n, i := range some {
			its[n] = calls[i]
		}
		for n, ran := range script.runAll(ctx, server, s.replicas, once, its) {
			all[some[n]] = ran
			reloadSlots(ctx, s.client, ran.err)
		}
	}
	return all
}

func (s scripts) inspect(ctx context.Context, keys []string) (lease.Queue, error) {
	fields, err := inspectScript.run(ctx, s.client, keys)
	if isMigrating(s.client, err) {
		return readQueue(ctx, s.client.Pipeline(), keys) // key by key, so not atomically
	}
	if err != nil {
		return lease.Queue{}, err
	}
	return parseQueue(fields)
}

func (s scripts) record(ctx context.Context, index, record string, e entries) (there bool, err error) {
	args := []any{e.process, e.life.Milliseconds(), len(e.add)}
	for _, names := range [][]string{e.add, e.remove} {
		for _, name := range names {
			args = append(args, name)
		}
	}
	fields, err := recordScript.run(ctx, s.client, []string{index, record}, args...)
	return len(fields) == 1 && fields[0] == int64(1), err
}

func (s scripts) list(ctx context.Context, key string, names []listing) error {
	var args []any
	for _, l := range names {
		args = append(args, l.name, l.life.Milliseconds())
	}
	_, err := sealsScript.run(ctx, s.client, []string{key}, args...)
	return err
}

// share returns the claim's weight, or 0 if it is exclusive.
func share(c lease.Claim) int {
	if c.Mode == lease.Exclusive {
		return 0
	}
	return c.Weight()
}

func flag(on bool) string {
	if on {
		return "1"
	}
	return "0"
}

// A script is called by its hash. After a restart or SCRIPT FLUSH, the server responds with
// NOSCRIPT and the call is repeated with the source.
//
// Scripts have no shebang line. With one, Redis 7 would reject releases when it is out of memory.
type script struct {
	text, sha string
}

var (
	//go:embed scripts/prelude.lua
	preludeText string
	//go:embed scripts/response.lua
	responseText string
	//go:embed scripts/shares.lua
	sharesText string
	//go:embed scripts/queue.lua
	queueText string

	//go:embed scripts/acquire.lua
	acquireText string
	//go:embed scripts/join.lua
	joinText string
	//go:embed scripts/release.lua
	releaseText string
	//go:embed scripts/leave.lua
	leaveText string
	//go:embed scripts/renew.lua
	renewText string
	//go:embed scripts/alone.lua
	aloneText string
	//go:embed scripts/inspect.lua
	inspectText string
	//go:embed scripts/record.lua
	recordText string
	//go:embed scripts/seals.lua
	sealsText string
	//go:embed scripts/batch_acquire.lua
	batchAcquireText string
	//go:embed scripts/batch_release.lua
	batchReleaseText string

	batchAcquireScript = newScript(batchAcquireText)
	batchReleaseScript = newScript(batchReleaseText)

	joinScript    = newScript(acquireText + preludeText + responseText + sharesText + queueText + joinText)
	leaveScript   = newScript(releaseText + preludeText + responseText + sharesText + queueText + leaveText)
	renewScript   = newScript(preludeText + responseText + sharesText + renewText)
	aloneScript   = newScript("KEYS[7], KEYS[2] = KEYS[2], nil " + preludeText + responseText + sharesText + aloneText)
	inspectScript = newScript(preludeText + responseText + sharesText + inspectText)
	recordScript  = newScript(recordText)
	sealsScript   = newScript(sealsText)
)

func newScript(text string) script {
	sum := sha1.Sum([]byte(text))
	return script{text: text, sha: hex.EncodeToString(sum[:])}
}

func unknownScript(err error) bool { return serverCode(err) == "NOSCRIPT" } // mutant: script-reload

func (s script) run(ctx context.Context, c conn, keys []string, args ...any) ([]any, error) {
	return s.exec(ctx, c, false, keys, args)
}

// runOnce is like run, but go-redis does not retry the call. It is for calls whose second copy
// would misread the effect of the first.
func (s script) runOnce(ctx context.Context, c conn, keys []string, args ...any) ([]any, error) {
	return s.exec(ctx, c, true, keys, args)
}

func (s script) exec(ctx context.Context, c conn, once bool, keys []string, args []any) ([]any, error) {
	fields, err := process(ctx, c, once, evalOf(ctx, "evalsha", s.sha, keys, args)).Slice()
	if unknownScript(err) {
		fields, err = process(ctx, c, once, evalOf(ctx, "eval", s.text, keys, args)).Slice()
	}
	reloadSlots(ctx, c, err)
	return fields, err
}

// process passes cmd to a client or pipeline, which records any error in cmd.
func process(ctx context.Context, c conn, once bool, cmd *redis.Cmd) *redis.Cmd {
	if once {
		_ = c.Process(ctx, onceOnly{cmd})
	} else {
		_ = c.Process(ctx, cmd)
	}
	return cmd
}

func evalOf(ctx context.Context, command, script string, keys []string, args []any) *redis.Cmd {
	all := append(make([]any, 0, 3+len(keys)+len(args)), command, script, len(keys))
	for _, key := range keys {
		all = append(all, key)
	}
	cmd := redis.NewCmd(ctx, append(all, args...)...)
	cmd.SetFirstKeyPos(3) // for cluster routing
	return cmd
}

// onceOnly is a command that go-redis does not retry.
type onceOnly struct{ *redis.Cmd }

func (onceOnly) NoRetry() bool { return true }

// pipelineResult returns the result of one command in a pipeline. If connection setup failed, for example
// with a wrong password, only the pipeline has an error.
func pipelineResult(cmd *redis.Cmd, pipeline error) ([]any, error) {
	if cmd.Err() == nil && cmd.Val() == nil && pipeline != nil {
		return nil, pipeline
	}
	return cmd.Slice()
}

// runThen runs the script and further commands in one pipeline. INFO and WAIT are meaningful only
// on the connection that ran the script.
func (s script) runThen(ctx context.Context, c conn, once bool, then func(redis.Pipeliner), keys []string, args ...any) ([]any, error) {
	send := func(command, script string) ([]any, error) {
		pipe := c.Pipeline()
		cmd := process(ctx, pipe, once, evalOf(ctx, command, script, keys, args))
		then(pipe)
		_, failed := pipe.Exec(ctx)
		return pipelineResult(cmd, failed)
	}
	fields, err := send("evalsha", s.sha)
	if unknownScript(err) {
		fields, err = send("eval", s.text)
	}
	return fields, err
}

// call is one script invocation in a pipeline.
type call struct {
	keys []string
	args []any
}

type ran struct {
	fields []any
	err    error
	behind *replicaWait // the WAIT that followed it
}

// runAll runs the script for each call in one pipeline and returns a result per call. If the server
// lacks the script, the second attempt sends its text with the first call only. The third sends it
// with every call, for a pipeline that reaches several servers.
func (s script) runAll(ctx context.Context, c conn, r *replicas, once bool, calls []call) []ran {
	all := make([]ran, len(calls))
	todo := make([]int, len(calls))
	for i := range todo {
		todo[i] = i
	}
	for attempt := range 3 {
		behind, err := r.wait(ctx, c)
		pipe := c.Pipeline()
		cmds := make([]*redis.Cmd, len(todo))
		for n, i := range todo {
			command, body := "evalsha", s.sha
			if attempt == 1 && n == 0 || attempt == 2 {
				command, body = "eval", s.text
			}
			cmds[n] = process(ctx, pipe, once, evalOf(ctx, command, body, calls[i].keys, calls[i].args))
		}
		if err == nil {
			behind.add(ctx, pipe, c)
			_, err = pipe.Exec(ctx)
		}
		var again []int
		for n, i := range todo {
			fields, err := pipelineResult(cmds[n], err)
			all[i] = ran{fields, err, behind}
			if err != nil && strings.HasPrefix(serverCode(all[todo[0]].err), protocolError) {
				all[i].err = all[todo[0]].err // the server closed the connection after that error
			}
			reloadSlots(ctx, c, all[i].err)
			if unknownScript(err) {
				again = append(again, i)
			}
		}
		if todo = again; len(todo) == 0 {
			break
		}
	}
	return all
}
