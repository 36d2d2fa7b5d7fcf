// Eight shards at the first of two nodes: a move is given up, one is made, and a balance is begun, paused and finished.

import assert from "node:assert/strict";
import { agree, click, dialog, inspect, page, play, run, see, until, urls } from "./browser.mjs";

const [url] = urls;
const state = async () => (await fetch(`${url}/v1/shards`)).json();

/** The first slots of the shards that have left the founder, once nothing moves. */
async function moved() {
  await until("steady shards", async () => (await state()).is_steady);
  return (await state()).shards.filter((it) => !it.voters.includes(1)).map((it) => it.first);
}

async function aMoveIsGivenUp() {
  await run(url, "CONFIG SET shards.move_bytes_per_s 32kb");
  await page.goto(`${url}/console/#shards`);
  await click("Move 0–2047");
  await agree("Move");
  await click("Cancel move 0–2047");
  await agree("Cancel move");
  assert.deepEqual(await moved(), []);
  await run(url, "CONFIG SET shards.move_bytes_per_s 256kb");
}

async function aReplicaMoves() {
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

await play(aMoveIsGivenUp, aReplicaMoves, aBalanceShowsItsPlanAndIsPaused, theBalanceEnds);
