// The replay of `headcount sim plot` in a real browser. `tests/tests/it/page.rs` runs this.
// HEADCOUNT is the program, and CHROMIUM the browser. SCREENSHOTS names a folder for pictures.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { pathToFileURL } from "node:url";

import { AxeBuilder } from "@axe-core/playwright";
import { chromium } from "playwright-core";

const { HEADCOUNT, CHROMIUM, SCREENSHOTS } = process.env;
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

/** Plots the example, runs `body`, and fails if the page logged an error or asked for anything. */
async function replay(nodes, colorScheme, body) {
  const file = join(folder, `${nodes}.html`);
  sim("plot", "example", "--nodes", `${nodes}`, "--seeds", "1..2", "--out", file);
  const context = await browser.newContext({ viewport: { width: 1000, height: 1100 }, colorScheme });
  const page = await context.newPage();
  const address = pathToFileURL(file).href;
  const faults = [];
  page.on("console", (message) => message.type() === "error" && faults.push(message.text()));
  page.on("pageerror", (error) => faults.push(error.stack));
  page.on("request", (request) => request.url() === address || faults.push(`asked ${request.url()}`));
  await page.goto(address);
  assert.deepEqual(faults, []);
  await body(page, page.getByRole("slider", { name: "Time" }));
  if (SCREENSHOTS) await page.screenshot({ path: join(SCREENSHOTS, `replay-${nodes}.png`) });
  assert.deepEqual(faults, []);
  await context.close();
}

/** What each row of the matrix says, by its node. */
const rows = (page) =>
  page
    .locator("#matrix tbody tr")
    .evaluateAll((all) =>
      Object.fromEntries(all.map(({ cells: [node, ...cells] }) => [node.textContent, cells.map((it) => it.textContent)])),
    );

test("the slider shows the views that `sim run --at` prints, forwards and backwards", () =>
  replay(8, "light", async (page, slider) => {
    const times = [50, 15, 100, 44, 5];
    const { views } = JSON.parse(sim("run", "example", "--json", ...times.flatMap((at) => ["--at", `${at}s`])));
    const words = { alive: "up", suspect: "suspect", failed: "down", unknown: "unknown to it" };
    for (const at of times) {
      await slider.fill(`${at * 1_000}`);
      const { members, groups, silent } = views.find(({ at_s }) => at_s === at);
      const shown = await rows(page);
      assert.equal(Object.keys(shown).length, groups.flatMap(({ observers }) => observers).length + silent.length);
      for (const { observers, differences } of groups) {
        const seen = new Map([...members, ...differences].map((member) => [member.name, member]));
        for (const observer of observers) {
          const word = ({ name, status, serving }) =>
            name === observer ? "itself" : serving === "draining" ? serving : words[status];
          assert.deepEqual(shown[observer], [...seen.values()].map(word), `${observer} at ${at} s`);
        }
      }
    }
    await slider.fill("50000");
    assert.match(await page.locator(".side").innerText(), /2 different views/);
    const { violations } = await new AxeBuilder({ page }).include("#replay").analyze();
    assert.deepEqual(violations.flatMap(({ id, nodes }) => nodes.map(({ html }) => `${id}: ${html}`)), []);
  }));

test("faults and events are marked, and the controls move between them", () =>
  replay(24, "dark", async (page, slider) => {
    const clock = () => page.locator("output").innerText();
    assert.equal(await clock(), "10.00 s");
    await page.getByRole("button", { name: "Next event" }).click();
    assert.match(await page.locator("#latest").innerText(), /n3 first declared down[\s\S]*Crash of n3/);
    await page.getByTitle("40.00 s: Partition of n0-n2").click();
    assert.equal(await clock(), "40.00 s");
    await slider.press("ArrowRight");
    assert.equal(await clock(), "40.05 s");
    await page.getByRole("button", { name: "Play" }).click();
    await page.locator("#latest").getByText("first suspected").first().waitFor();
    await slider.fill("58000");
    assert.equal(await page.getByRole("button", { name: "Play" }).count(), 1);
    await page.locator("canvas").hover({ position: { x: 1, y: 300 } });
    assert.match(await page.locator(".pointed").innerText(), /^n\d+ sees n0 as down$/);
    const colours = await page
      .locator("canvas")
      .evaluate((canvas) => [0, 12].map((x) => canvas.getContext("2d").getImageData(x, 16, 1, 1).data));
    assert.deepEqual(colours.map((colour) => colour[0] > colour[1]), [true, false], "n0 is red, and n12 green");
  }));
