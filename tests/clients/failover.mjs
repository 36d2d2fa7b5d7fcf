// Runs a module of applications/ while the leader is killed; ../clients.rs has the rules.
//
//     failover.mjs APPLICATION {connected | disconnected} PORT PORT
//
// A module exports a function of the settings below. That returns `step(number)`, which does some work through
// both ports and checks it, and `verify(numbers)`, which checks what the steps that succeeded have left.

import assert from "node:assert/strict";
import { createRequire } from "node:module";
import { setTimeout as sleep } from "node:timers/promises";

const [application, name, ...ports] = process.argv.slice(2);
const staysConnected = name === "connected";
// Seconds to wait for a message or a result. They may be lost with a connection.
const timeout = staysConnected ? 30 : Number(process.env.LOST_AFTER_SECONDS ?? 3);
const require = createRequire(`${process.env.TALUS_CLIENTS}/`);

async function waitFor(what, holds, seconds = timeout) {
  const deadline = Date.now() + 1000 * seconds;
  while (!(await holds())) {
    assert.ok(Date.now() < deadline, `waited in vain for ${what}`);
    await sleep(5);
  }
}

// Clients connect again by themselves, and tell of it by an event that must have a listener.
const listen = (client) => client.on("error", (error) => assert.ok(!staysConnected, error));

// It sends again what was not answered, for as long as it takes.
function ioredis(port) {
  const { Redis } = require("ioredis");
  return listen(new Redis(port, "127.0.0.1", { maxRetriesPerRequest: null }));
}

const settings = { name, ports: ports.map(Number), staysConnected, timeout, require, waitFor, listen, ioredis };
const { default: start } = await import(`./applications/${application}.mjs`);
const { step, verify } = await start(settings);
const done = [];
let number = 0;

async function stepUntil(isOver) {
  const deadline = Date.now() + 60_000;
  for (; !isOver(); number++) {
    try {
      await step(number);
      done.push(number);
    } catch (error) {
      if (staysConnected || Date.now() > deadline) throw error;
    }
    await sleep(2);
  }
}

setTimeout(() => assert.fail(`step ${number} hangs`), 180_000);
await stepUntil(() => done.length === 3);
console.log("running");
process.stdin.resume();
await stepUntil(() => process.stdin.readableEnded);
const before = done.length;
await stepUntil(() => done.length === before + 3);
await verify(done);
console.error(`${application}, ${name}: ${done.length} of ${number} steps`);
process.exit();
