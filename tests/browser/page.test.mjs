// The page of an agent in a real browser. `tests/tests/it/page.rs` starts the cluster and runs this:
// five agents n1 to n5, of which n5 was killed. PAGE is the address of n1, and CHROMIUM the browser.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { isDeepStrictEqual } from "node:util";

import { AxeBuilder } from "@axe-core/playwright";
import { chromium } from "playwright-core";

const { PAGE, CHROMIUM, SCREENSHOT } = process.env;

let browser;
before(async () => {
  // A container has no user namespaces for the sandbox, and the page is our own.
  browser = await chromium.launch({ executablePath: CHROMIUM, args: ["--no-sandbox"] });
});
after(() => browser.close());

/** Opens the page, runs `body`, and fails if the page logged an error or asked another host. */
async function visit({ path = "/", ...options }, body) {
  const context = await browser.newContext({ viewport: { width: 1440, height: 900 }, ...options });
  const page = await context.newPage();
  const faults = [];
  page.on("console", (message) => message.type() === "error" && faults.push(message.text()));
  page.on("pageerror", (error) => faults.push(error.stack));
  page.on("request", (request) => new URL(request.url()).origin === PAGE || faults.push(`asked ${request.url()}`));
  await page.goto(PAGE + path);
  await page.getByText("n5 is down", { exact: true }).waitFor();
  await page.locator("#matrix td").first().waitFor();
  await body(page);
  assert.deepEqual(faults, []);
  await context.close();
}

/** Waits until `read` gives this value: on a busy machine, a live member may be suspect or silent for a moment. */
async function becomes(read, expected) {
  for (let tries = 100; tries > 0 && !isDeepStrictEqual(await read(), expected); tries--) await setTimeout(300);
  assert.deepEqual(await read(), expected);
}

test("the verdict names the dead member first", () =>
  visit({}, async (page) => {
    assert.equal(await page.locator("#verdict").innerText(), "n5 is down");
    assert.match(await page.locator("#counts").innerText(), /5\s*members\s*4\s*up\s*0\s*suspect\s*1\s*down/);
    assert.match(await page.title(), /n5 is down/);
  }));

test("the page shows the verdict of the agent, and marks a view that is in doubt", () =>
  visit({}, async (page) => {
    const view = await (await page.request.get(`${PAGE}/page/view`)).json();
    const verdict = { tone: "failed", text: "n1 does not keep up with the cluster shop" };
    await page.route("**/page/view", (route) => route.fulfill({ json: { ...view, verdict, sure: false } }));
    await page.locator('body.doubtful[data-tone="failed"] #verdict').getByText(verdict.text).waitFor();
  }));

test("a quick restart is one piece of news, and a death without one is shown", () =>
  visit({}, async (page) => {
    const dead = await (await page.request.get(`${PAGE}/v1/members/n5`)).json();
    const event = ([name, event], id) => {
      const member = { ...dead, name, accusation: { ...dead.accusation, reason: "refused" } };
      const data = JSON.stringify({ at_ms: Date.now(), event, text: `${name} has ${event}`, member });
      return `id: ${id}\nevent: ${event}\ndata: ${data}\n\n`;
    };
    const events = ["n2 failed", "n3 failed", "n2 restarted"].map((words) => words.split(" "));
    const body = `retry: 600000\n\n${events.map(event).join("")}`;
    await page.route("**/v1/events*", async (route) => {
      await page.getByText("n5 is down", { exact: true }).waitFor();
      await route.fulfill({ contentType: "text/event-stream", body });
    });
    await page.reload();
    const news = () => page.locator("#event-list li > span", { hasText: /n[23] has / }).allInnerTexts();
    await becomes(news, ["n3 has failed", "n2 has restarted"]);
  }));

test("the ring shows each member with its status", () =>
  visit({}, async (page) => {
    const marks = page.locator("#ring svg a");
    const labels = () => marks.evaluateAll((marks) => marks.map((mark) => mark.ariaLabel));
    await becomes(labels, ["n1: up", "n2: up", "n3: up", "n4: up", "n5: down"]);
  }));

test("the matrix shows who sees whom, by status, round trip and loss", () =>
  visit({}, async (page) => {
    const rows = () =>
      page
        .locator("#matrix tbody tr")
        .evaluateAll((rows) => rows.map((row) => [...row.cells].map((cell) => cell.textContent)));
    await becomes(rows, [["n1-n4 4 nodes", "down", "up"]]);
    await page.getByText("Round trip", { exact: true }).first().click();
    await page.locator("#matrix table.latency").waitFor();
    const [, itself, roundTrip] = (await rows())[0];
    assert.equal(itself, "itself");
    assert.ok(Number(roundTrip) > 0, `a round trip in milliseconds, not ${roundTrip}`);
    await page.getByText("Loss", { exact: true }).first().click();
    await page.locator("#matrix table.loss").waitFor();
    assert.match((await rows())[0][2], /^\d+$/);
  }));

test("with cloud host names at 1280 px, the matrix and the tags are in sight", () =>
  visit({ viewport: { width: 1280, height: 720 } }, async (page) => {
    for (const path of ["/page/view", "/v1/links"]) {
      const text = await (await page.request.get(PAGE + path)).text();
      const named = text.replace(/\bn(\d)\b/g, "ip-10-0-12-10$1.eu-west-1.compute.internal");
      const tagged = named.replaceAll('"tags":{}', '"tags":{"role":"api"}');
      const body = tagged.replaceAll('"zone":""', '"zone":"eu-west-1a"');
      await page.route(`**${path}`, (route) => route.fulfill({ contentType: "application/json", body }));
    }
    await page.reload();
    await page.locator("#matrix thead th").nth(1).getByText("ip-10-0-12-105").waitFor();
    assert.ok(await page.locator("#list td.tags").first().isVisible());
    for (const part of ["#matrix", "#members"]) {
      assert.ok(await page.locator(`${part} .scroll`).evaluate((it) => it.scrollWidth <= it.clientWidth), part);
    }
    const box = await page.locator("#matrix table").boundingBox();
    assert.ok(box.y + box.height <= 720, JSON.stringify(box));
    if (process.env.SCREENSHOTS) await page.screenshot({ path: `${process.env.SCREENSHOTS}/host-names.png` });
  }));

test("after /, the arrow keys and Enter reach the members that the filter finds", () =>
  visit({}, async (page) => {
    const keys = ["/", "n", "ArrowDown", "ArrowDown", "ArrowDown", "ArrowUp", "Enter"];
    for (const key of keys) await page.keyboard.press(key);
    await page.getByRole("dialog", { name: "n1" }).waitFor();
    await page.keyboard.press("Escape");
    await page.getByRole("dialog").waitFor({ state: "hidden" });
    await page.getByLabel("Filter members").fill("n3");
    await page.keyboard.press("Enter");
    await page.getByRole("dialog", { name: "n3" }).waitFor();
  }));

test("the drawer explains the dead member, and the keyboard reaches it", () =>
  visit({}, async (page) => {
    await page.locator('#ring a[tabindex="0"]').focus();
    await page.keyboard.press("ArrowLeft");
    await page.keyboard.press("ArrowRight");
    await page.keyboard.press("Enter");
    const drawer = page.getByRole("dialog", { name: "n5" });
    await drawer.waitFor();
    assert.match(page.url(), /#member=n5$/);
    const text = await drawer.innerText();
    for (const expected of [
      /Down for \d+ (s|min), since/,
      /process is gone|silent for/i,
      /Reported by n\d/,
      /What to do/,
      /headcount forget n5/,
    ]) {
      assert.match(text, expected);
    }
    await page.keyboard.press("Escape");
    await drawer.waitFor({ state: "hidden" });
    assert.doesNotMatch(page.url(), /member/);
  }));

test("a dead member is not shown or found as serving", () =>
  visit({ path: "/#member=n5" }, async (page) => {
    await page.getByRole("dialog").getByText("Generation", { exact: true }).waitFor();
    assert.doesNotMatch(await page.getByRole("dialog").innerText(), /serving/i);
    assert.equal(await page.locator('#list [data-key="n5"] .serving').textContent(), "");
    await page.getByLabel("Filter members").fill("serving");
    await becomes(() => page.locator("#list tbody a").allInnerTexts(), ["n1", "n2", "n3", "n4"]);
  }));

test("events are sentences", () =>
  visit({}, async (page) => {
    assert.match(await page.locator("#events").innerText(), /n5 declared down by n\d.*: /);
  }));

for (const colorScheme of ["light", "dark"]) {
  test(`axe finds nothing in ${colorScheme} colours`, () =>
    visit({ colorScheme, path: "/#member=n2" }, async (page) => {
      await page.getByText("What n2 measures").waitFor();
      for (const measure of ["Loss", "Round trip", "Status"]) {
        await page.getByText(measure, { exact: true }).first().click();
        const { violations } = await new AxeBuilder({ page }).analyze();
        assert.deepEqual(
          violations.flatMap(({ id, nodes }) => nodes.map(({ html }) => `${id}: ${html}`)),
          [],
        );
      }
    }));
}

test("the reader can choose other colours than the system", () =>
  visit({ colorScheme: "dark" }, async (page) => {
    const scheme = () => page.evaluate(() => getComputedStyle(document.documentElement).colorScheme);
    assert.equal(await scheme(), "light dark");
    await page.getByRole("button", { name: "Theme: auto" }).click();
    await page.reload();
    await page.getByRole("button", { name: "Theme: light" }).waitFor();
    assert.equal(await scheme(), "light");
  }));

test("a phone shows everything without sideways scrolling", () =>
  visit({ viewport: { width: 390, height: 844 }, hasTouch: true }, async (page) => {
    assert.equal(await page.evaluate(() => document.documentElement.scrollWidth), 390);
    await page.locator("#members").getByText("n5").tap();
    await page.getByRole("dialog", { name: "n5" }).waitFor();
  }));

test("a lost agent is never shown as well", async () => {
  const context = await browser.newContext();
  const page = await context.newPage();
  await page.goto(PAGE);
  await page.getByText("n5 is down").waitFor();
  await context.setOffline(true);
  await page.getByRole("status").getByText("The node does not answer").waitFor();
  await context.setOffline(false);
  await page.getByRole("status").getByText("n5 is down").waitFor();
  await context.close();
});

test("a screenshot can be taken, and is saved if SCREENSHOT names a file", () =>
  visit({ path: "/#member=n5" }, async (page) => {
    await page.getByText("What the others see").waitFor();
    await page.screenshot({ path: SCREENSHOT });
  }),
);

test("different members have different labels", () =>
  visit({}, async (page) => {
    const labels = (names) =>
      page.evaluate(async (names) => {
        const [{ state }, { short }] = await Promise.all([import("/page/store.js"), import("/page/names.js")]);
        const { view } = state;
        state.view = { members: names.map((name) => ({ name })) };
        const labels = names.map(short);
        state.view = view;
        return labels;
      }, names);
    const hosts = [17, 18].map((last) => `ip-10-120-33-${last}.eu-central-1.compute.internal`);
    assert.deepEqual(await labels(hosts), ["17", "18"]);
    assert.deepEqual(await labels([...hosts, "bastion"]), ["17", "18", "bastion"]);
    assert.deepEqual(await labels([...hosts, "17"]), [hosts[0], "18", "17"]);
  }));
