// ioredis or node-redis through a door; doors.rs has the rules.
//
//     doors.mjs {ioredis | node-redis} {address | sentinel | cluster} PORT...

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { setTimeout as sleep } from "node:timers/promises";

const [name, door, ...ports] = process.argv.slice(2);
const nodes = ports.map((port) => ({ host: "127.0.0.1", port: Number(port) }));
const require = createRequire(`${process.env.TALUS_CLIENTS}/`);
const script = readFileSync(new URL("doors.lua", import.meta.url), "utf8");
// Clients tell of lost connections by an event that must have a listener.
const listen = (client) => client.on("error", () => {});

function ioredis() {
  const { Cluster, Redis } = require("ioredis");
  const doors = {
    address: () => new Redis(nodes[0]),
    sentinel: () => new Redis({ sentinels: nodes, name: "mymaster" }),
    cluster: () => new Cluster(nodes),
  };
  const client = listen(doors[door]());
  return { append: (key, step) => client.eval(script, 1, key, step), incr: (key) => client.incr(key) };
}

function nodeRedis() {
  const { createClient, createCluster, createSentinel } = require("redis");
  const rootNodes = nodes.map((socket) => ({ socket }));
  const doors = {
    address: () => createClient({ socket: nodes[0] }),
    sentinel: () => createSentinel({ sentinelRootNodes: nodes, name: "mymaster" }),
    cluster: () => createCluster({ rootNodes, defaults: { socket: { reconnectStrategy: false } } }),
  };
  let client;
  async function use(request) {
    client ??= await listen(doors[door]()).connect();
    // Its client of clusters looks for a master only after MOVED. Where one is gone it takes a new client, as with Redis.
    return request().catch((error) => {
      if (door === "cluster") client = undefined;
      throw error;
    });
  }
  return {
    append: (key, step) => use(() => client.eval(script, { keys: [key], arguments: [`${step}`] })),
    incr: (key) => use(() => client.incr(key)),
  };
}

async function insist(request) {
  while (!process.stdin.readableEnded) {
    try {
      return await request();
    } catch {
      await sleep(20);
    }
  }
  process.exit();
}

// Standard output is for steps alone, and node-redis logs there.
console.log = () => {};
process.stdin.resume();
const { append, incr } = name === "ioredis" ? ioredis() : nodeRedis();
for (let step = 0; ; step++) {
  assert.equal(await insist(() => append(`${name}:steps`, step)), step + 1);
  await insist(() => incr(`${name}:count`));
  process.stdout.write("\n");
  await sleep(20);
}
