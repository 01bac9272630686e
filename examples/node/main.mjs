// Twenty tasks update one balance. Without the lock, they would overwrite each other's deposits.
import { setTimeout as sleep } from "node:timers/promises";
import { connect } from "./redlatch.mjs";

const locks = await connect(); // uses REDLATCH_URL or the command's configuration
let balance = 0;

async function deposit({ signal }) {
  const before = balance;
  await sleep(1, null, { signal });
  balance = before + 5;
}

try {
  await Promise.all(Array.from({ length: 20 }, () => locks.withLock("accounts/42", {}, deposit)));
  console.log(`balance: ${balance}`);
} finally {
  locks.close();
}
