// Acquires a lock with the given library, prints "taken" or "refused", and releases it on the next
// input line.
//
//   node lock.js LIBRARY KEY HOST:PORT…
"use strict";
const { randomUUID } = require("node:crypto");
const { createInterface } = require("node:readline");
const { Redis } = require("ioredis");

const [library, key, ...servers] = process.argv.slice(2);
const clients = servers.map((server) => new Redis(`redis://${server}`));
const ttl = 60_000;

// Each function returns a release function, or undefined if the lock is held. Other errors are
// thrown.
const libraries = {
  // A hand-written lock that uses only the client.
  async ioredis() {
    const [client] = clients;
    const value = randomUUID();
    if ((await client.set(key, value, "PX", ttl, "NX")) !== "OK") return undefined;
    const release = "if redis.call('get', KEYS[1]) ~= ARGV[1] then return 0 end return redis.call('del', KEYS[1])";
    return async () => {
      if ((await client.eval(release, 1, key, value)) !== 1) throw new Error("lock was lost");
    };
  },
  // This library returns once a majority has voted. Wait for the other votes so that disconnecting
  // does not abort them.
  async redlock() {
    const { default: Redlock, ExecutionError, ResourceLockedError } = require("redlock");
    const redlock = new Redlock(clients, { retryCount: 0 });
    redlock.on("error", () => {}); // errors are also reported with the votes
    try {
      const lock = await redlock.acquire([key], ttl);
      await Promise.all(lock.attempts);
      return async () => Promise.all((await lock.release()).attempts);
    } catch (err) {
      if (!(err instanceof ExecutionError)) throw err;
      for (const { votesAgainst } of await Promise.all(err.attempts)) {
        for (const why of votesAgainst.values()) if (!(why instanceof ResourceLockedError)) throw why;
      }
      return undefined;
    }
  },
  async redlock4() {
    const Redlock = require("redlock4");
    const redlock = new Redlock(clients, { retryCount: 0 });
    redlock.on("clientError", (err) => {
      throw err;
    });
    try {
      const lock = await redlock.lock(key, ttl);
      return () => lock.unlock();
    } catch (err) {
      if (err instanceof Redlock.LockError) return undefined;
      throw err;
    }
  },
};

async function main() {
  const release = await libraries[library]();
  console.log(release ? "taken" : "refused");
  if (release) {
    await new Promise((resolve) => createInterface({ input: process.stdin }).once("line", resolve).once("close", resolve));
    await release();
  }
  for (const client of clients) client.disconnect();
}

main().catch((err) => {
  console.error(err);
  process.exit(1);
});
