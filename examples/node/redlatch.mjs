// A client for "redlatch agent". docs/extending/agent.md specifies the protocol.
import { spawn } from "node:child_process";
import { createInterface } from "node:readline";

export async function connect(hello = {}) {
  const agent = spawn("redlatch", ["agent"], { stdio: ["pipe", "pipe", "inherit"], detached: true });
  const pending = new Map();
  let lastID = 0, failure;
  const fail = (error) => { failure ??= error; pending.forEach(({ reject }) => reject(failure)); };
  agent.on("error", fail).on("close", () => fail(new Error("the agent exited"))).stdin.on("error", fail);
  createInterface({ input: agent.stdout }).on("line", (line) => {
    const response = JSON.parse(line), { resolve, reject, sent } = pending.get(response.id);
    pending.delete(response.id);
    response.warnings?.forEach((warning) => console.warn(warning));
    if (response.error) reject(Object.assign(new Error(response.error.message), response.error));
    else resolve({ ...response, left: () => sent + response.valid_ms - performance.now() });
  });
  const call = (op, fields) => new Promise((resolve, reject) => {
    if (failure) throw failure;
    pending.set(++lastID, { resolve, reject, sent: performance.now() });
    agent.stdin.write(JSON.stringify({ id: lastID, op, ...fields }) + "\n");
  });

  // Moves the hold's deadline until it passes or the hold ends, even if the agent freezes.
  // An event loop that is blocked past the deadline also aborts the signal, but keeps the lock.
  function watch(hold, { left }, lost) {
    const ms = Math.min(left(), 2 ** 30), expire = () => lost.abort(new Error("the lease expired"));
    if (ms <= 0) return expire();
    const timer = setTimeout(expire, ms);
    call("check", { hold, wait_ms: Math.ceil(ms / 3) }).finally(() => clearTimeout(timer))
      .then((state) => watch(hold, state, lost), (error) => lost.abort(error));
  }

  // Calls work({ fence, signal }) under the lock. The work must stop when the signal aborts.
  async function withLock(name, options, work) {
    const grant = await call("acquire", { name, ...options }), lost = new AbortController();
    watch(grant.id, grant, lost);
    let result;
    try {
      lost.signal.throwIfAborted();
      result = await work({ fence: BigInt(grant.fence), signal: lost.signal });
    } catch (error) {
      await call("release", { hold: grant.id, failed: true }).catch(() => {}); // keep the first error
      throw error;
    }
    await call("release", { hold: grant.id });
    return result;
  }

  const close = () => agent.stdin.end();
  await call("hello", { protocol: 1, pid: process.pid, program: "node", ...hello })
    .catch((error) => { close(); throw error; });
  return { call, withLock, close };
}
