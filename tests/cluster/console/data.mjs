// One node, and a Redis at the port in the last argument: a migration, keys of every type, the shell, users, a split.

import assert from "node:assert/strict";
import { agree, click, dialog, field, inspect, open, page, play, run, see, urls } from "./browser.mjs";

const [url] = urls;
const HOSTILE = "<img src=//evil.example onerror=alert(1)>";

async function aMigration() {
  const headers = (await page.goto(`${url}/console/#migration`)).headers();
  assert.match(headers["content-security-policy"], /default-src 'none'.*require-trusted-types-for 'script'/);
  await click("Start a migration");
  await field("Host", dialog).fill("127.0.0.1");
  await field("Port", dialog).fill(process.argv.at(-1));
  assert(await dialog.getByRole("button", { name: "Start", exact: true }).isDisabled(), "it begins read-only");
  await agree("Start");
  await click("Cut over");
  await dialog.getByLabel("to confirm").fill("cut over");
  await agree("Cut over");
  assert.deepEqual(await run(url, "GET migrated"), ["yes"]);
}

/** The name of a key, what makes it, and what its viewer shows. */
const KEYS = [
  ["hash", "HSET % colour teal", "teal"],
  ["list", `RPUSH % ${"x ".repeat(100)} last`, "101 elements"],
  ["set", "SADD % pear", "pear"],
  ["zset", "ZADD % 1.5 gold", "1.5"],
  ["stream", "XADD % 1-1 sensor 7", "sensor = 7"],
  ["json", `JSON.SET % $ '{"a":[9007199254740993]}'`, "9007199254740993"],
  ["bloom", "BF.ADD % a", "Capacity"],
  ["sketch", "CMS.INITBYDIM % 20 3", "depth"],
  ["cuckoo", "CF.ADD % a", "Bucket size"],
  ["topk", "TOPK.RESERVE % 3", "decay"],
  ["tdigest", "TDIGEST.CREATE %", "Observations"],
  ["visitors", "PFADD % a b c", "HyperLogLog of about 3"],
];

async function everyTypeHasItsViewer() {
  await run(
    url,
    ...KEYS.map(([name, command]) => command.replace("%", `all:${name}`)),
    `SET "${HOSTILE}\\xff\\"" "${HOSTILE}"`,
  );
  await open("Keys");
  await page.getByRole("button", { name: "all:" }).click();
  for (const [name, , text] of KEYS) {
    await click(name);
    await see(text);
  }
  await click("list");
  await click("Next page");
  await page.getByRole("row", { name: "100 last" }).waitFor();
  await click("hash");
  await click("Add");
  await field("Field", dialog).fill('a "b" \\x41');
  await agree("Add");
  await see("2 elements");
  await inspect("hash");
  assert.deepEqual(await run(url, `HEXISTS all:hash 'a "b" \\x41'`), [1]);
}

async function namesAreOnlyText() {
  await click(`${HOSTILE}\\xff"`);
  await page.locator("pre", { hasText: HOSTILE }).waitFor();
  assert.equal(await page.locator("main img").count(), 0);
  await click("Delete");
  await agree("Delete");
  await page.getByRole("searchbox").fill("all:s");
  await click("Search");
  await see(/^3 keys$/);
  await click("Delete these");
  await dialog.getByLabel("to confirm").fill("delete 3");
  await agree("Delete");
  assert.deepEqual(await run(url, "DBSIZE"), [KEYS.length + 1 - 3]);
}

async function enter(line, reply) {
  await field("Command").fill(line);
  await page.keyboard.press("Enter");
  await see(reply, page.getByRole("log").locator("pre").last());
}

async function theShell() {
  await open("Shell");
  await page.getByRole("switch").uncheck();
  await enter("SET k v", "SET is not a read-only command");
  await enter("SUBSCRIBE c", "requires a persistent connection");
  await page.getByRole("switch").check();
  for (const [line, reply] of [
    ["SELECT 2", "OK"],
    ["MULTI", "OK"],
    ["INCR n", "QUEUED"],
    ["DBSIZE", "QUEUED"],
  ])
    await enter(line, reply);
  await enter("EXEC", "2) (integer) 1");
  await field("Command").fill("getrang");
  await page.getByRole("button", { name: "GETRANGE" }).waitFor();
  await page.keyboard.press("Tab");
  await see("GETRANGE key start end");
  await inspect("typing");
}

async function signIn(password) {
  // The page before may have a field "User", too.
  await page.locator("main.login").waitFor();
  await field("User").fill("ann");
  await field("Password").fill(password);
  await page.keyboard.press("Enter");
}

async function aUserHasItsRights() {
  await open("Users");
  await click("Add a user");
  await field("Name", dialog).fill("ann");
  await field("Password", dialog).fill("gehëim");
  await agree("Set");
  await page.getByRole("textbox", { name: "User" }).fill("ann");
  await field("Command").fill("GET k");
  await click("Test");
  await see(/^Allowed$/);
  await click("Sign in");
  await signIn("wrong");
  await see("The user or the password is wrong");
  await inspect("login");
  await signIn("gehëim");
  await see("User ann");
  assert.equal(await page.evaluate(() => document.cookie), "");
  await open("Shell");
  await page.getByRole("switch").check();
  await enter("DEL migrated", "NOPERM");
  await run(url, "ACL DELUSER ann");
  await see("The session has ended");
  await click("Continue without signing in");
  await open("Audit log");
  await page.getByRole("row", { name: /user ann.*DEL migrated.*NOPERM/ }).waitFor();
}

/** Last of all, for it cannot be undone. */
async function theClusterIsSplit() {
  const [keys] = await run(url, "DBSIZE");
  await open("Shards");
  await click("Split");
  await field("Total shards", dialog).fill("3");
  await see("A split cannot be undone", dialog);
  await dialog.getByLabel("to confirm").fill("split");
  await agree("Split");
  await page.getByRole("heading", { name: "3 shards" }).waitFor();
  await inspect("split");
  await open("Overview");
  // The shell has left one more in another database.
  await see(`Keys${keys + 1}in 3 shards`);
  await open("Backups");
  await see("Backups are not set up");
}

await play(aMigration, everyTypeHasItsViewer, namesAreOnlyText, theShell, aUserHasItsRights, theClusterIsSplit);
