// The web UI of a local cluster must show each fault, whichever node it follows. `tests/tests/it/page.rs` runs this.
// HEADCOUNT is the program, and CHROMIUM the browser. Each test starts its own processes.

import assert from "node:assert/strict";
import { execFile, spawn } from "node:child_process";
import { createInterface } from "node:readline";
import { after, before, test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { isDeepStrictEqual, promisify } from "node:util";

import { chromium } from "playwright-core";

const { HEADCOUNT, CHROMIUM } = process.env;
const PATIENCE_MS = 60_000;

let browser;
before(async () => {
  // A container has no user namespaces for the sandbox, and the page is our own.
  browser = await chromium.launch({ executablePath: CHROMIUM, args: ["--no-sandbox"] });
});
after(() => browser.close());

async function becomes(read, expected) {
  for (let left = PATIENCE_MS; left > 0 && !isDeepStrictEqual(await read(), expected); left -= 50) await setTimeout(50);
  assert.deepEqual(await read(), expected);
}

/** The URL of the web UI that this process serves. */
const urlOf = (child) =>
  new Promise((resolve, reject) => {
    child.on("exit", () => reject(new Error(`${child.spawnargs.join(" ")} has exited`)));
    createInterface({ input: child.stdout }).on("line", (line) => {
      const [, address] = /(?:http|HEADCOUNT_AGENT)=([\d.:]+)/.exec(line) ?? [];
      if (address) resolve(`http://${address}`);
    });
  });

function start(t, words) {
  const child = spawn(HEADCOUNT, words.split(" "), { stdio: ["ignore", "pipe", "ignore"] });
  t.after(() => child.kill("SIGKILL"));
  return urlOf(child);
}

const localWords = (nodes) => `local --nodes ${nodes} --steps converge --keep --period 200ms`;
const local = (t, nodes) => start(t, localWords(nodes));
const get = async (url) => (await fetch(url)).json();

async function act(url, action, ...nodes) {
  const answer = await fetch(`${url}/local/${action}`, { method: "POST", body: JSON.stringify({ nodes }) });
  assert.ok(answer.ok, await answer.text());
}

/** Opens the page. `prepare` runs before it loads. A script error fails the test. */
async function open(t, url, prepare) {
  const context = await browser.newContext({ viewport: { width: 1280, height: 800 } });
  context.setDefaultTimeout(PATIENCE_MS);
  const errors = [];
  context.on("weberror", (error) => errors.push(error.error().stack));
  t.after(async () => {
    await context.close();
    assert.deepEqual(errors, []);
  });
  const page = await context.newPage();
  await prepare?.(page);
  await page.goto(url);
  await page.locator("#list tbody tr").first().waitFor();
  return page;
}

const reads = (page, selector, text) => becomes(() => page.locator(selector).innerText(), text);

async function hasVerdict(page, tone, text) {
  await reads(page, "#verdict", text);
  assert.equal(await page.locator("body").getAttribute("data-tone"), tone);
}

test("a partition from a member that joined from outside is not called converged", async (t) => {
  const url = await local(t, 3);
  const seed = (await get(`${url}/local`)).nodes[0].address;
  const addresses = `--seed ${seed} --bind 127.0.0.1:0 --http 127.0.0.1:0`;
  await start(t, `agent --cluster local --name mine --period 200ms ${addresses}`);
  const page = await open(t, url);
  await hasVerdict(page, "alive", "All 4 members are up");
  await act(url, "partition", "n1-n3");
  await reads(page, "#agreement", "1 view among 3 nodes: converged on this side of the partition.");
});

test("the agreement describes the side of the node that is shown, and a paused node is called paused", async (t) => {
  const url = await local(t, 5);
  const page = await open(t, url);
  await act(url, "partition", "n4", "n5");
  await act(url, "pause", "n4", "n5");
  await reads(page, "#agreement", "1 view among 3 nodes: converged on this side of the partition.");
  await page.getByLabel("seen from").selectOption("n5");
  await reads(page, "#agreement", "No node runs on this side of the partition.");

  // The node blames its runtime only after some seconds.
  await becomes(async () => (await get(`${url}/local/nodes/n5/page/view`)).condition.stalled, true);
  await page.reload();
  await hasVerdict(page, "failed", "n5 is paused");
  const problems = await page.locator("#problems").textContent();
  assert.match(problems, /select n5 and press Resume/);
  assert.doesNotMatch(problems, /runtime|CPU/);
});

test("faults show before any node has noticed them", async (t) => {
  // Only the prompt can cut links, and it needs a terminal.
  const command = `exec "$HEADCOUNT" ${localWords(4)}`;
  const terminal = spawn("script", ["-qfc", command, "/dev/null"], { stdio: ["pipe", "pipe", "ignore"] });
  t.after(() => terminal.kill());
  const url = await urlOf(terminal);
  // The moment in which n1 has not noticed a fault lasts as long as this route.
  const view = await get(`${url}/page/view`);
  const page = await open(t, url, (page) => page.route("**/page/view", (route) => route.fulfill({ json: view })));
  const type = (line) => terminal.stdin.write(`${line}\r`);
  for (const [line, fault] of [
    ["cut n1 n2", "1 link is cut"],
    ["loss n3 1%", "packets of n3 are lost"],
    ["delay n3 1ms", "packets of n3 are delayed"],
  ]) {
    await reads(page, "#agreement", "1 view among 4 nodes: converged.");
    type(line);
    const summary = `1 view among 4 nodes: converged, but ${fault}`;
    await reads(page, "#agreement", `${summary}.`);
    await becomes(async () => (await get(`${url}/local`)).views.summary, summary);
    await hasVerdict(page, "suspect", `${fault.replace(/^p/, "P")}, but n1 reports: all 4 members are up`);
    type("heal");
  }
  await hasVerdict(page, "alive", "All 4 members are up");
  type("power-off n4");
  await hasVerdict(page, "failed", "n4 is powered off, but n1 reports: all 4 members are up");
});

test("nodes that restart behind a partition do not look like a healthy cluster", async (t) => {
  const url = await local(t, 4);
  await act(url, "partition", "n3", "n4");
  await act(url, "kill", "n3", "n4");
  await act(url, "restart", "n3", "n4");
  const asked = [];
  const page = await open(t, `${url}/?node=n3`, async (page) => {
    page.on("request", (request) => asked.push(new URL(request.url()).pathname));
    await page.route("**/local-views.js", async (route) => {
      await page.locator("body").waitFor();
      await page.evaluate(async () => void (await import("/page/page.js")));
      await route.continue();
    });
  });
  // These paths reach the first node, which is on the other side.
  assert.deepEqual(
    asked.filter((path) => path === "/page/view" || path.startsWith("/v1/")),
    [],
  );
  await hasVerdict(page, "failed", "The network is partitioned, but n3 reports: both members are up");
  await act(url, "heal");
  await hasVerdict(page, "alive", "All 4 members are up");
});

test("a suggested command acts on the node that is shown", async (t) => {
  const url = await local(t, 6);
  const page = await open(t, `${url}/?node=n6`);
  const failedAt = async (node) => {
    const { members } = await get(`${url}/local/nodes/${node}/v1/view`);
    return members.flatMap(({ name, status }) => (status === "failed" ? [name] : [])).sort();
  };
  await act(url, "partition", "n4-n6");
  await page.locator("#verdict").getByText("n1, n2 and n3 are listed as down").waitFor();
  await becomes(() => failedAt("n1"), ["n4", "n5", "n6"]);
  const command = await page.locator("#problems code", { hasText: "forget --all-down" }).first().textContent();
  const words = command.replace(/^headcount /, "").split(" ");
  await promisify(execFile)(HEADCOUNT, [...words, "--yes"]);
  await becomes(() => failedAt("n6"), []);
  assert.deepEqual(await failedAt("n1"), ["n4", "n5", "n6"]);

  // No other node answers in place of n6.
  const view = `http://${words[words.indexOf("--agent") + 1]}/v1/view`;
  await act(url, "kill", "n6");
  assert.equal((await fetch(view)).status, 409);
  await act(url, "restart", "n6");
  assert.equal((await get(view)).node, "n6");
});

test("the picker shows all its rows, and does not cover the page", async (t) => {
  const url = await local(t, 2);
  const cluster = await get(`${url}/local`);
  const [first] = cluster.nodes;
  const page = await open(t, url, (page) => page.route("**/local", (route) => route.fulfill({ json: cluster })));
  for (const [length, width, position] of [
    [60, 1280, "sticky"],
    [61, 900, "sticky"],
    [256, 1280, "static"],
    [60, 360, "static"],
  ]) {
    const node = (_, index) => ({ ...first, name: `n${index + 1}`, side: Number(index >= length / 2) });
    cluster.nodes = Array.from({ length }, node);
    await page.setViewportSize({ width, height: 900 });
    await becomes(() => page.locator("#local .node").count(), length);
    const hiddenPx = await page.locator("#local .sides").evaluate((it) => it.scrollHeight - it.clientHeight);
    assert.equal(hiddenPx, 0, `${length} nodes at ${width} px`);
    await becomes(() => page.locator("#local").evaluate((panel) => getComputedStyle(panel).position), position);
  }
});

test("a disabled action says why it does not apply", async (t) => {
  const url = await local(t, 3);
  const page = await open(t, url);
  for (const name of ["n2", "n3"]) await page.locator(`#local [data-node="${name}"]`).click();
  await act(url, "leave", "n3");
  const note = "Choose what happens to n2 and n3. Only Restart and Partition apply, because n3 has left.";
  await reads(page, "#local-note", note);
  const titleOf = (action) => page.locator(`[data-action="${action}"][aria-disabled="true"]`).getAttribute("title");
  assert.match(await titleOf("kill"), /Kill does not apply: n3 has left\.$/);
  assert.match(await titleOf("resume"), /Resume does not apply: n3 has left and n2 is running\.$/);
});
