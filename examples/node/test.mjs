// TestAgentNodeClient in cmd/redlatch/e2e runs this file against Redis.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { connect } from "./redlatch.mjs";
import "./main.mjs";

await assert.rejects(connect({ store: "" }), { code: "invalid" });
const locks = await connect();

// A failure releases the lock, and fences increase.
const first = await locks.withLock("x", {}, ({ fence }) => fence);
await assert.rejects(locks.withLock("x", {}, () => locks.withLock("x", { wait_ms: 0 }, assert.fail)), { code: "held" });
assert.ok(first < await locks.withLock("x", { wait_ms: 0 }, ({ fence }) => fence));

// A loss aborts the signal and fails the call.
const hold = (await locks.call("ping")).id + 1;
await assert.rejects(locks.withLock("x", {}, async ({ signal }) => {
  execFileSync("redlatch", ["break", "--yes", "--reason", "stuck", "x"], { stdio: "ignore" });
  locks.call("renew", { hold }).catch(() => {}); // discovers the loss before the next renewal would
  await once(signal, "abort");
}), { code: "lost", message: /stuck/ });

// So does the agent's exit.
await assert.rejects(locks.withLock("x", {}, async ({ signal }) => {
  locks.close();
  await once(signal, "abort");
}));
