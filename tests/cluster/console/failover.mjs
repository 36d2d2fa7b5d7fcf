// Every page on three nodes under load: while the leader is dead, while the node that serves the console is, and
// with the answers of a hundred nodes.

import assert from "node:assert/strict";
import { once } from "node:events";
import { connect } from "node:net";
import { agree, click, dialog, have, inspect, open, page, play, run, see, until, urls } from "./browser.mjs";

const cluster = async (url) => (await fetch(`${url}/v1/cluster`)).json();
const { leader, members } = await cluster(urls[0]);
const urlOf = (id) => `http://${members.find((it) => it.id === id).http}`;
const own = members.find((it) => it.id !== leader).id;
const url = urlOf(own);

/** What each page shows when it works without the first leader. */
const PAGES = {
  Overview: `talus cluster remove ${leader} --url ${url}`,
  Topology: new RegExp(`leads in term \\d+, after node ${leader}`),
  Members: "unreachable",
  Shards: "0–16383",
  Performance: "HINCRBY",
  Keys: "cart:",
  "Hot and big keys": "cart:7",
  "Slow log": "HINCRBY cart:*",
  Clients: "sorted by memory",
  Shell: "Type a command",
  Storage: "Purged up to",
  Backups: "Last verified",
  Migration: "Connect to the source",
  Settings: "backup.location",
  Users: "not required",
  "Audit log": "HINCRBY",
};

async function begin() {
  await run(url, "CONFIG SET slowlog-log-slower-than 0", "SET cart:8 x");
  const load = Array(40).fill(["HINCRBY cart:7 apples 1", "HGET cart:7 apples"]).flat().sort();
  const again = () => setTimeout(() => run(url, ...load).then(again, again), 500);
  again();
  await page.goto(url);
  await see("All 3 nodes healthy; can lose 1");
  await inspect("healthy");
}

async function everyPageWithoutTheLeader() {
  await have("kill", urlOf(leader));
  await see("2 of 3 nodes healthy; can lose none");
  assert.equal(await page.locator('nav a[href^="#"]').count(), Object.keys(PAGES).length);
  for (const [at, [title, text]] of Object.entries(PAGES).entries()) {
    await page.emulateMedia({ colorScheme: at % 2 ? "dark" : "light" });
    await open(title);
    await see(text, page.getByRole("main"));
    await inspect(title);
  }
}

async function thePastIsThere() {
  await open("Topology");
  await page
    .getByRole("listitem")
    .filter({ hasText: new RegExp(`^[\\d:]+Node ${leader} .* leads`) })
    .getByRole("button")
    .first()
    .click();
  await page.getByRole("img", { name: `Node ${leader} leads` }).waitFor();
  await page.getByRole("slider").press("End");
  await see("RTT from");
}

async function whatBreaksTheQuorumIsNotOffered() {
  await open("Members");
  await click(`Drain node ${own}`);
  await dialog.getByRole("switch").check();
  await dialog.getByRole("status").waitFor();
  assert(await dialog.getByRole("button", { name: "Drain", exact: true }).isDisabled());
  await dialog.getByLabel("Override the quorum").check();
  await see("No quorum", dialog);
  await see(`talus cluster drain ${own} --force --url ${url}`);
  await dialog.getByLabel("to confirm").waitFor();
  await inspect("drain");
  await page.keyboard.press("Escape");
}

async function theConsoleOutlastsItsNode() {
  await have("start", urlOf(leader));
  await see("All 3 nodes healthy");
  await have("kill", url);
  await see(`Node ${own}, which serves this console, is unreachable`);
  assert.equal(
    await page.getByRole("link", { name: `node ${leader}`, exact: true }).getAttribute("href"),
    `${urlOf(leader)}/console/#members`,
  );
  await open("Overview");
  await inspect("away");
  await have("start", url);
  await page.getByRole("alert").waitFor({ state: "hidden" });
  await see("All 3 nodes healthy");
}

async function otherNodesAreReached() {
  const port = members.find((it) => it.id === leader).resp.split(":")[1];
  const client = connect(port, "127.0.0.1").resume();
  const closed = once(client, "close");
  await once(client, "connect");
  await open("Clients");
  await click(`Close 127.0.0.1:${client.localPort}`);
  await agree("Close");
  await closed;
  await open("Settings");
  await page.getByLabel("Compare with").selectOption(`Node ${leader}`);
  await page.getByRole("cell", { name: port, exact: true }).waitFor();
}

async function aBackupIsTaken() {
  await open("Backups");
  await click("Take a backup");
  await agree("Start");
  await page.getByRole("cell", { name: "done", exact: true }).waitFor();
}

async function membersAreChanged() {
  await open("Members");
  await click(`Make leader node ${own}`);
  await agree("Transfer");
  await until("the transfer", async () => (await cluster(url)).leader === own);
  await click(`Remove node ${leader}`);
  await see("2 of 2 voters reachable, 2 needed", dialog);
  assert(await dialog.getByRole("button", { name: "Remove", exact: true }).isDisabled());
  await dialog.getByLabel("to confirm").fill(`node ${leader}`);
  await agree("Remove");
  await see("All 2 nodes healthy; can lose none");
}

/** Speed is not timed: a page is fast if it is small, and if news change little of it. */
async function aHundredNodes() {
  const multiply = async (route) => {
    const json = await (await route.fetch()).json();
    const one = json.members.find((it) => it.id === own);
    json.members = Array.from({ length: 100 }, (_, at) => ({
      ...one,
      id: at + 1,
      role: at + 1 === own ? "leader" : at < 7 ? "voter" : "replica",
    }));
    await route.fulfill({ json });
  };
  await page.route(/\/v1\/(cluster|stats)$/, multiply);
  await see("All 100 nodes healthy");
  for (const title of ["Overview", "Topology", "Storage", "Members"]) {
    await open(title);
    await page.getByRole("main").getByText("100", { exact: true }).locator("visible=true").first().waitFor();
    assert((await page.locator("*").count()) < 4000, title);
    if (title === "Topology") await inspect("hundred");
  }
  const focused = await page.getByRole("button", { name: "Drain node 100" }).elementHandle();
  await focused.focus();
  for (let times = 0; times < 2; times++) await page.waitForResponse(/cluster$/);
  assert(await focused.evaluate((it) => it === document.activeElement));
  await page.unrouteAll({ behavior: "ignoreErrors" });
}

await play(
  begin,
  everyPageWithoutTheLeader,
  thePastIsThere,
  whatBreaksTheQuorumIsNotOffered,
  theConsoleOutlastsItsNode,
  otherNodesAreReached,
  aBackupIsTaken,
  membersAreChanged,
  aHundredNodes,
);
