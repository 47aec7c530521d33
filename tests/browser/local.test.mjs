// The controls of a local cluster in a real browser. `tests/tests/it/page.rs` starts `headcount local --keep` with five
// nodes and runs this. PAGE is its address, and CHROMIUM the browser. The tests share one page and run in order.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { isDeepStrictEqual } from "node:util";

import { AxeBuilder } from "@axe-core/playwright";
import { chromium } from "playwright-core";

const { PAGE, CHROMIUM, LOCAL_SCREENSHOT } = process.env;

let browser;
let page;
const faults = [];

before(async () => {
  // A container has no user namespaces for the sandbox, and the page is our own.
  browser = await chromium.launch({ executablePath: CHROMIUM, args: ["--no-sandbox"] });
  page = await (await browser.newContext({ viewport: { width: 1280, height: 1120 } })).newPage();
  page.setDefaultTimeout(90_000);
  page.on("pageerror", (error) => faults.push(error.stack));
  await page.goto(PAGE);
});
after(() => browser.close());

async function becomes(read, expected) {
  for (let tries = 600; tries > 0 && !isDeepStrictEqual(await read(), expected); tries--) await setTimeout(150);
  assert.deepEqual(await read(), expected);
}

const button = (name) => page.locator("#local").getByRole("button", { name, exact: true });

/** Selects the nodes, presses a button, and waits for the answer. */
async function press(name, nodes, answer) {
  for (const node of nodes) await page.locator(`#local [data-node="${node}"]`).click();
  await button(name).click();
  await page.locator("#local-note").getByText(answer).waitFor();
}

/** The members that the page shows as up. */
const up = () =>
  page.locator("#ring svg a").evaluateAll((marks) =>
    marks
      .filter((mark) => mark.ariaLabel.includes(": up"))
      .map((mark) => mark.dataset.key)
      .join(" "),
  );

const matrix = () =>
  page
    .locator("#matrix tbody tr")
    .evaluateAll((rows) => rows.map((row) => [...row.cells].map((cell) => cell.textContent).join(" ")));

test("only the buttons that apply to the selected nodes are enabled", async () => {
  const enabled = () => page.locator('#local [aria-disabled="false"]').allInnerTexts();
  await becomes(enabled, ["Heal", "Add node"]);
  await button("n2 running").click();
  await becomes(enabled, ["Kill", "Power off", "Pause", "Leave", "Restart", "Partition", "Heal", "Add node"]);
  await button("n2 running").click();
});

test("the page follows another node when its own is killed, and tells a kill from a power-off", async () => {
  await press("Kill", ["n1"], "Killed n1");
  await becomes(up, "n2 n3 n4 n5");
  assert.equal(await page.getByLabel("seen from").inputValue(), "n2");
  await page.locator("#problems li", { hasText: /^n1.*its process is gone/ }).waitFor();
  await press("Power off", ["n5"], "Powered off n5");
  await page.locator("#problems li", { hasText: /^n5.*nothing answers/ }).waitFor();
  await press("Restart", ["n1", "n5"], "Restarted n1, n5");
  await becomes(up, "n1 n2 n3 n4 n5");
});

test("a partition shows both sides in the matrix, and either side's view", async () => {
  await press("Partition", ["n4", "n5"], "Partitioned n4, n5");
  await becomes(matrix, ["n1-n3 3 nodes up down", "n4, n5 2 nodes down up"]);
  await page.locator("#agreement").getByText("5 nodes: partitioned into 2 views").waitFor();
  assert.doesNotMatch(await page.locator("body").innerText(), /converg/i);
  await becomes(up, "n1 n2 n3");
  await page.screenshot({ path: LOCAL_SCREENSHOT });
  await page.getByLabel("seen from").selectOption("n5");
  await becomes(up, "n4 n5");
  await page.reload();
  await becomes(up, "n4 n5");
  await page.getByRole("group", { name: "Side 2" }).getByText("n5").waitFor();
});

test("a healed cluster takes a new node, and a paused node returns", async () => {
  await press("Heal", [], "Healed");
  await press("Add node", [], "Added n6");
  await becomes(up, "n1 n2 n3 n4 n5 n6");
  await press("Pause", ["n2"], "Paused n2");
  await becomes(up, "n1 n3 n4 n5 n6");
  await button("n3 running").click();
  const { violations } = await new AxeBuilder({ page }).include("#local").include("#chooser").analyze();
  assert.deepEqual(
    violations.flatMap(({ id, nodes }) => nodes.map(({ html }) => `${id}: ${html}`)),
    [],
  );
  await button("n3 running").click();
  await press("Resume", ["n2"], "Resumed n2");
  await page.locator("#agreement").getByText("1 view among 6 nodes: converged").waitFor();
});

test("an isolated node shows its peers as unreachable, and the diagonal shows each side as up", async () => {
  await press("Partition", ["n5"], "Partitioned n5");
  await becomes(matrix, ["n1-n4, n6 5 nodes up down", "n5 unreachable up"]);
  const counts = () => page.locator("#counts li").allTextContents();
  await becomes(counts, ["6 members", "1 up", "5 unreachable", "0 suspect", "0 down"]);
  const serving = await page.locator("#list td.serving").allTextContents();
  assert.deepEqual(serving.sort(), ["serving", ...Array(5).fill("unknown")]);
  assert.equal(await page.locator("#list td.since time").count(), 1);
  await press("Heal", [], "Healed");
  await page.locator("#verdict").getByText("All 6 members are up").waitFor();
});

test("both sides of a partition of 50 nodes are on the first screen, and a click opens a group", async () => {
  const names = Array.from({ length: 50 }, (_, index) => `n${index + 1}`);
  const nodes = names.map((name, index) => ({
    name,
    state: "running",
    address: "",
    side: Number(index >= 30),
    view_id: "",
  }));
  const seenFrom = (side) =>
    nodes.map((node) => ({ name: node.name, status: node.side === side ? "alive" : "failed" }));
  const groups = [
    { observers: names.slice(0, 30), differences: [] },
    { observers: names.slice(30), differences: seenFrom(1) },
  ];
  const views = { verdict: "partitioned", summary: "50 nodes: partitioned into 2 views", members: seenFrom(0), groups };
  await page.route("**/local", (route) => route.fulfill({ json: { nodes, views } }));
  await page.setViewportSize({ width: 1280, height: 720 });
  await becomes(matrix, ["n1-n30 30 nodes up down", "n31-n50 20 nodes down up"]);
  await page.evaluate(() => scrollTo(0, 0));
  const box = await page.locator("#matrix table").boundingBox();
  assert.ok(box.y + box.height <= 720, JSON.stringify(box));
  assert.ok(await page.locator("#local .sides").evaluate((sides) => sides.scrollHeight <= sides.clientHeight));
  await page.getByRole("button", { name: "n31-n50 20 nodes" }).click();
  await becomes(matrix, ["n1-n30 30 nodes up down", ...names.slice(30).map((name) => `${name} down up`)]);
});

test("a narrow list marks a draining member", async () => {
  const headers = { "Content-Type": "application/json" };
  await fetch(new URL("/v1/serving", PAGE), { method: "PUT", headers, body: '{"serving": "draining"}' });
  for (const width of [1280, 390]) {
    await page.setViewportSize({ width, height: 844 });
    await becomes(async () => (await page.locator("#list").innerText()).match(/draining/g)?.length, 1);
  }
});

test("the controls fit a phone, and no script has failed", async () => {
  await page.setViewportSize({ width: 390, height: 844 });
  await becomes(() => page.evaluate(() => document.documentElement.scrollWidth), 390);
  assert.deepEqual(faults, []);
});
