// What the scripts share: Chromium with one page, which must neither fail nor ask anybody but the nodes.
// With TALUS_SCREENSHOTS=DIR, `inspect` leaves pictures there.

import assert from "node:assert/strict";
import { execSync } from "node:child_process";
import { once } from "node:events";
import { createRequire } from "node:module";
import { setTimeout as sleep } from "node:timers/promises";

const require = createRequire(`${process.env.TALUS_CLIENTS}/`);
const PATIENCE_MS = 60_000;

export const urls = process.argv.slice(2).filter((it) => it.startsWith("http"));
const executablePath = execSync("command -v chromium").toString().trim();
const browser = await require("playwright-core").chromium.launch({ executablePath });
export const page = await browser.newPage({ viewport: { width: 1440, height: 900 }, reducedMotion: "reduce" });
page.setDefaultTimeout(PATIENCE_MS);
await page.addInitScript(require("axe-core").source);

const faults = [];
page.on("pageerror", (error) => faults.push(error.stack));
page.on("console", (it) => /Content Security Policy|Trusted/.test(it.text()) && faults.push(it.text()));
page.on("request", (it) => urls.includes(new URL(it.url()).origin) || faults.push(`asks for ${it.url()}`));

/** Runs the steps, and ends the process. */
export async function play(...steps) {
  for (const step of steps) {
    await step().catch(async (error) => faults.push(`${step.name}: ${error.stack}\n${await page.innerText("main")}`));
    if (faults.length) break;
  }
  await browser.close();
  faults.forEach((fault) => console.error(fault));
  process.exit(faults.length ? 1 : 0);
}

/** Has the test `kill` or `start` a node. */
export async function have(verb, url) {
  console.log(verb, url);
  await once(process.stdin, "data");
}

export async function until(what, holds) {
  for (const begun = Date.now(); !(await holds()); await sleep(100))
    assert(Date.now() - begun < PATIENCE_MS, `waited in vain for ${what}`);
}

/** Commands that pass the console by. */
export async function run(url, ...commands) {
  const body = JSON.stringify({ commands, allow_changes: true });
  const answer = await fetch(`${url}/v1/command`, {
    method: "POST",
    headers: { "Content-Type": "application/json" },
    body,
  });
  return (await answer.json())[0].replies;
}

export const dialog = page.getByRole("dialog");
export const see = (text, within = page) => within.getByText(text).first().waitFor();
export const click = (name, within = page) => within.getByRole("button", { name, exact: true }).click();
export const field = (name, within = page) => within.getByLabel(name, { exact: true });

export async function open(title) {
  await page.getByRole("navigation").getByRole("link", { name: title, exact: true }).click();
  await page.getByRole("heading", { name: title, level: 1 }).waitFor();
}

/** Says yes to the dialog that is open, and waits until it is gone. */
export async function agree(verb) {
  await dialog.getByRole("switch").check();
  await click(verb, dialog);
  await dialog.waitFor({ state: "hidden" });
}

/** Once all has come: nothing is shown that only a program would say, and axe finds no fault. */
export async function inspect(name) {
  await until(`all of ${name}`, async () => !(await page.locator("[aria-busy]").count()));
  assert.doesNotMatch(await page.innerText("body"), /undefined|NaN|\[object|\bnull\b|\bfalse\b(?!\t)/, name);
  const audit = async () => (await axe.run({ preload: false, resultTypes: ["violations"] })).violations;
  const violations = (await page.evaluate(audit)).map(
    (it) => `${it.id}: ${it.nodes[0].html} ${it.nodes[0].failureSummary}`,
  );
  assert.deepEqual(violations, [], name);
  const dir = process.env.TALUS_SCREENSHOTS;
  if (dir) await page.screenshot({ path: `${dir}/${name.toLowerCase().replaceAll(" ", "-")}.png` });
}
