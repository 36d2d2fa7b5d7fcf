// Eight shards at the first of two nodes: a replica is moved, and a balance is begun, paused and finished.

import assert from "node:assert/strict";
import { agree, click, dialog, inspect, page, play, see, until, urls } from "./browser.mjs";

const [url] = urls;
const state = async () => (await fetch(`${url}/v1/shards`)).json();

/** The first slots of the shards that have left the founder, once nothing moves. */
async function moved() {
  await until("steady shards", async () => (await state()).is_steady);
  return (await state()).shards.filter((it) => !it.voters.includes(1)).map((it) => it.first);
}

async function aReplicaMoves() {
  await page.goto(`${url}/console/#shards`);
  await click("Move 2048–4095");
  await see("cluster move 2048 --from 1", dialog);
  await agree("Move");
  assert.deepEqual(await moved(), [2048]);
}

async function aBalanceShowsItsPlanAndIsPaused() {
  await click("Balance");
  await see("3 moves", dialog);
  await inspect("balance");
  await agree("Start");
  await click("Pause balancing");
  await agree("Pause");
  assert((await moved()).length < 4, "it has gone on");
}

async function theBalanceEnds() {
  await click("Balance");
  await agree("Start");
  assert.equal((await moved()).length, 4);
  await click("Balance");
  await see("nothing would move", dialog);
}

await play(aReplicaMoves, aBalanceShowsItsPlanAndIsPaused, theBalanceEnds);
