// The replay of `headcount sim plot` in a real browser. `tests/tests/it/page.rs` runs this.
// HEADCOUNT is the program, and CHROMIUM the browser. SCREENSHOTS names a folder for pictures.
// SIZES lists the numbers of nodes that are partitioned.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { pathToFileURL } from "node:url";

import { AxeBuilder } from "@axe-core/playwright";
import { chromium } from "playwright-core";

const { HEADCOUNT, CHROMIUM, SCREENSHOTS, SIZES = "5 50" } = process.env;
const folder = mkdtempSync(join(tmpdir(), "headcount-replay-"));

let browser;
before(async () => {
  // A container has no user namespaces for the sandbox, and the page is our own.
  browser = await chromium.launch({ executablePath: CHROMIUM, args: ["--no-sandbox"] });
});
after(async () => {
  await browser.close();
  rmSync(folder, { recursive: true });
});

const sim = (...args) => execFileSync(HEADCOUNT, ["sim", ...args], { encoding: "utf8" });

/** Plots a scenario, runs `body`, and fails if the page logged an error or asked for anything. */
async function replay(name, scenario, colorScheme, body) {
  const file = join(folder, `${name}.html`);
  sim("plot", ...scenario, "--seed", "1", "--out", file);
  const context = await browser.newContext({ viewport: { width: 1280, height: 720 }, colorScheme });
  const page = await context.newPage();
  const address = pathToFileURL(file).href;
  const faults = [];
  page.on("console", (message) => message.type() === "error" && faults.push(message.text()));
  page.on("pageerror", (error) => faults.push(error.stack));
  page.on("request", (request) => request.url() === address || faults.push(`asked ${request.url()}`));
  await page.goto(address);
  assert.deepEqual(faults, []);
  const { history } = JSON.parse(/id="replay-data">([^<]*)/.exec(readFileSync(file, "utf8"))[1]);
  await body(page, page.getByRole("slider", { name: "Time" }), history);
  assert.deepEqual(faults, []);
  await context.close();
}

/** The texts of the matrix, by row. The first row has the titles. */
const table = (page) =>
  page.locator("#matrix tr").evaluateAll((rows) => rows.map(({ cells }) => [...cells].map((cell) => cell.textContent)));

async function assertAccessible(page, part) {
  const { violations } = await new AxeBuilder({ page }).include(part).analyze();
  assert.deepEqual(
    violations.flatMap(({ id, nodes }) => nodes.map(({ html }) => `${id}: ${html}`)),
    [],
  );
}

const save = (target, name) => SCREENSHOTS && target.screenshot({ path: join(SCREENSHOTS, `${name}.png`) });

test("the slider shows the views and the verdicts that `sim run --at` prints, forwards and backwards", () =>
  replay("example", ["example"], "light", async (page, slider) => {
    const times = [50, 15, 100, 44, 41, 5];
    const { views } = JSON.parse(sim("run", "example", "--json", ...times.flatMap((at) => ["--at", `${at}s`])));
    const words = { alive: "up", suspect: "suspect", failed: "down", unknown: "unknown" };
    await assertAccessible(page, "#replay");
    for (const at of times) {
      await slider.fill(`${at * 1_000}`);
      const closed = page.getByTitle("Open this group");
      while ((await closed.count()) > 0) await closed.first().click();
      const { members, groups, summary } = views.find(({ at_s }) => at_s === at);
      const [titles, ...rows] = await table(page);
      assert.equal(rows.length, groups.flatMap(({ observers }) => observers).length);
      for (const { observers, differences } of groups) {
        const seen = new Map([...members, ...differences].map((member) => [member.name, member]));
        const word = ({ status, serving }) => (serving === "draining" ? serving : words[status]);
        const expected = titles.slice(1).map((name) => word(seen.get(name)));
        for (const node of observers)
          assert.deepEqual(
            rows.find(([name]) => name === node),
            [node, ...expected],
            `at ${at} s`,
          );
      }
      const verdict = await page.locator("#verdict-on-views").innerText();
      assert.ok(summary.includes(`: ${verdict.toLowerCase()}`), `${verdict} at ${at} s, but ${summary}`);
    }
  }));

test("faults and events are marked, and the controls move between them", () =>
  replay("marks", ["example", "--nodes", "24"], "dark", async (page, slider) => {
    const part = page.locator("#replay");
    const clock = () => part.locator("output").innerText();
    await page.getByTitle("10.00 s: Crash of n3").click();
    await part.getByRole("button", { name: "Next event" }).click();
    assert.match(await page.locator("#latest").innerText(), /n3 not live in any view[\s\S]*Crash of n3/);
    await page.getByTitle("40.00 s: Partition of n0-n2").click();
    assert.equal(await clock(), "40.00 s");
    await slider.press("ArrowRight");
    assert.equal(await clock(), "40.05 s");
    await part.getByRole("button", { name: "Play" }).click();
    await part.getByRole("button", { name: "Pause" }).waitFor();
    await page.waitForFunction((input) => input.valueAsNumber > 40_050, await slider.elementHandle());
    await slider.fill("58000");
    assert.equal(await part.getByRole("button", { name: "Play" }).count(), 1);
    await assertAccessible(page, "#spread");
  }));

test("the events say who noticed a failure, who forgot the member, and when the views are equal again", () =>
  replay("heal", ["partition-heal"], "light", async (page, slider, { duration_ms }) => {
    const latest = () => page.locator("#latest li > span").allInnerTexts();
    // The replay opens at the end of the partition, long after the event of its start.
    assert.ok((await latest()).includes("Partition of n0-n2 | n3-n5"));
    assert.equal(await page.locator("#faults").innerText(), "Faults: Partition of n0-n2 | n3-n5 at 20.00 s");
    await save(page.locator("#replay"), "opened");
    const events = new Set();
    await slider.fill("0");
    while (Number(await slider.inputValue()) < duration_ms) {
      await page.getByRole("button", { name: "Next event" }).click();
      for (const text of await latest()) events.add(text);
    }
    await save(page.locator("#replay"), "heal");
    assert.equal((await latest())[0], "All views are equal again");
    const first = [...events].find((text) => text.includes("first suspected"));
    const [, member, accuser] = /^(n\d) first suspected by (n\d)$/.exec(first) ?? assert.fail(first);
    const log = sim("replay", "partition-heal", "--seed", "1", "--from", "20s", "--to", "30s");
    assert.deepEqual(/suspected (n\d) \S+ accused by (n\d)/.exec(log).slice(1), [member, accuser]);
    const about = (pattern) => [...events].filter((text) => pattern.test(text));
    assert.deepEqual(about(/first (suspected|declared down)$/), []);
    assert.ok(about(/^n[3-5].* forgotten by n0-n2$/).length > 0, [...events].join("\n"));
    assert.ok(about(/^n[0-2].* forgotten by n3-n5$/).length > 0, [...events].join("\n"));
  }));

const TAG_AND_CUT = '[{kind="tag",at="5s",nodes=["n1"],tags={v="2"}},{kind="partition",at="9s",sides=[["n0"]]}]';

test("a tag change spreads, and an isolated node shows its peers as unreachable", () =>
  replay("tags", ["--nodes", "7", "--set", `faults=${TAG_AND_CUT}`], "light", async (page, slider) => {
    await slider.fill("25000");
    assert.deepEqual((await table(page)).at(-1), ["n0", "unreachable", "up"]);
    await page.getByRole("button", { name: "n1 changes its tags at 5 s" }).click();
    await page.getByText("6 of 6 know").waitFor();
    await save(page.locator("#spread"), "tags");
  }));

for (const nodes of SIZES.split(" ").map(Number)) {
  const small = nodes * 0.4;
  const faults = `[{kind="leave",at="1s",nodes=["n${nodes}"]},{kind="partition",at="4s",sides=[["n0-n${small - 1}"]]}]`;
  const settings = [
    `faults=${faults}`,
    "start.known=true",
    "duration=20s",
    "wills.enabled=false",
  ];
  const scenario = ["--nodes", `${nodes + 1}`, ...settings.flatMap((setting) => ["--set", setting])];

  test(`a partition of ${nodes} nodes fits the first screen, and an update spreads among them`, () =>
    replay(`${nodes}`, scenario, "light", async (page, _, { updates, labels }) => {
      assert.equal(await page.locator("#verdict-on-views").innerText(), "Partitioned into 2 views");
      const [titles, ...rows] = await table(page);
      assert.deepEqual(
        rows.map((row) => row.slice(1)),
        [
          ["up", "down", "left"],
          ["down", "up", "left"],
        ],
      );
      assert.match(titles[2], new RegExp(`^n0(-|, )n${small - 1} ${small} members$`));
      const box = await page.locator("#matrix table").boundingBox();
      assert.ok(box.y + box.height <= 720 && box.x + box.width <= 1280, JSON.stringify(box));
      await save(page, `partition-${nodes}`);
      await page.locator("#matrix tbody button").last().click();
      assert.deepEqual((await table(page))[2], ["n0", "down", "up", "left"]);
      await page.getByRole("button", { name: "Close groups" }).click();
      assert.equal((await table(page)).length, 3);

      const part = page.locator("#spread");
      assert.equal(await part.locator(".choices button").count(), Math.min(8, updates.length));
      await part
        .getByRole("button", { name: /is declared down/ })
        .first()
        .click();
      await part.getByText(/The news never reaches \d+ nodes?/).waitFor();
      await part.getByRole("button", { name: `n${nodes} leaves at 1 s` }).click();
      assert.equal(await part.locator("output").innerText(), `${nodes} of ${nodes} know`);
      await save(part, `spread-${nodes}`);
      const { arrivals } = updates.find(({ kind }) => kind === "leave");
      await part.getByRole("slider").fill("3");
      const drawn = await part.locator(".informed title").allTextContents();
      const told = ({ at_us, node, from }) =>
        `${(at_us / 1e6).toFixed(6)} s: ${labels[node]} learns it from ${labels[from]}`;
      assert.deepEqual(drawn.map((text) => text.split(" by ")[0]).sort(), arrivals.slice(0, 3).map(told).sort());
      assert.equal(await part.locator(".message").count(), 3);
      assert.equal((await part.locator(".curve .known").getAttribute("d")).match(/V/g).length, 3);
      await part.getByRole("button", { name: "Play" }).click();
      await part.getByText(`${nodes} of ${nodes} know`).waitFor();
    }));
}
