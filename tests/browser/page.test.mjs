// The page of an agent in a real browser. `tests/tests/it/page.rs` starts the cluster and runs this:
// five agents n1 to n5, of which n5 was killed. PAGE is the address of n1, and CHROMIUM the browser.
// HEADCOUNT is the program, for the tests that stop their own agents.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { createInterface } from "node:readline";
import { after, before, test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { isDeepStrictEqual } from "node:util";

import { AxeBuilder } from "@axe-core/playwright";
import { chromium } from "playwright-core";

const { PAGE, HEADCOUNT, CHROMIUM, SCREENSHOT } = process.env;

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
    await page.getByText(`May be out of date: ${verdict.text}.`).waitFor();
  }));

test("a quick restart is one piece of news, and a death without one is shown with its accusers", () =>
  visit({}, async (page) => {
    const dead = await (await page.request.get(`${PAGE}/v1/members/n5`)).json();
    const event = ([name, event], id) => {
      const member = { ...dead, name, accusation: { reason: "refused", by: "n4", confirmed_by: ["n1", "n4"] } };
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
    await becomes(news, ["n3 has failed, reported by n1 and n4", "n2 has restarted"]);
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
  await page.getByRole("status").getByText("The node n1 does not answer").waitFor();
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

const save = (page, name) =>
  process.env.SCREENSHOTS && page.screenshot({ path: `${process.env.SCREENSHOTS}/${name}.png` });
const eventTexts = (page) => page.locator("#event-list li > span").allInnerTexts();

/** Reloads the page with a view that `change` has edited. */
async function reloadWith(page, change) {
  const view = await (await page.request.get(`${PAGE}/page/view`)).json();
  change(view);
  await page.route("**/page/view", (route) => route.fulfill({ json: view }));
  await page.reload();
  await page.locator("#list tbody tr").first().waitFor();
}

/** Starts an agent that runs until `kill`, or until the test ends. */
async function agent(t, name, { cluster = `gap-${process.pid}`, http = "127.0.0.1:0", bind = "127.0.0.1:0", seed }) {
  const flags = Object.entries({ name, cluster, http, bind, seed, period: "300ms" }).filter(([, value]) => value);
  const words = flags.flatMap(([flag, value]) => [`--${flag}`, value]);
  const child = spawn(HEADCOUNT, ["agent", ...words], { stdio: ["ignore", "pipe", "ignore"] });
  t.after(() => child.kill("SIGKILL"));
  const kill = () => child.kill("SIGKILL") && once(child, "exit");
  for await (const line of createInterface({ input: child.stdout })) {
    const [, address] = /http=(\S+)/.exec(line) ?? [];
    if (!address) continue;
    const own = await (await fetch(`http://${address}/v1/members/${name}`)).json();
    return { http: address, bind: own.address, kill };
  }
  throw new Error(`the agent ${name} has exited`);
}

/** Opens the page of an agent. Requests may fail, but a script error fails the test. */
async function open(t, url, prepare) {
  const context = await browser.newContext({ viewport: { width: 1440, height: 900 } });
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

const GAP = "Events may be missing here: this page lost its connection to the node";

test("events show a restart of the node and a failure in the gap, but nothing of a former cluster", async (t) => {
  const b = await agent(t, "b", {});
  const [a, c] = await Promise.all(["a", "c"].map((name) => agent(t, name, { seed: b.bind })));
  const page = await open(t, `http://${a.http}`);
  await page.getByText("All 3 members are up").waitFor();
  // The page tells two processes apart by their uptimes, which are whole seconds.
  await becomes(async () => (await (await fetch(`http://${a.http}/v1/view`)).json()).vitals.a.uptime_s >= 2, true);
  await a.kill();
  await c.kill();
  await becomes(async () => (await (await fetch(`http://${b.http}/v1/members/c`)).json()).status, "failed");
  const restarted = await agent(t, "a", { ...a, seed: b.bind });
  const news = async () => {
    const texts = await eventTexts(page);
    const sinceGap = texts.slice(0, texts.indexOf(GAP) + 1);
    const count = (pattern) => sinceGap.filter((text) => pattern.test(text)).length;
    return [count(/^a restarted/), count(/^c .*(down|fail)/) > 0, texts.filter((text) => text === GAP).length];
  };
  await becomes(news, [1, true, 1]);
  await save(page, "gap");

  await page.getByRole("button", { name: "Pause" }).click();
  await restarted.kill();
  await agent(t, "a", { http: a.http, cluster: `other-${process.pid}` });
  await becomes(() => eventTexts(page), ["a is up"]);
});

test("while only the stream is broken, the views supply the events, and the gap is marked after it", async (t) => {
  const view = await (await fetch(`${PAGE}/page/view`)).json();
  const snapshot = `retry: 100\nevent: snapshot\ndata: ${JSON.stringify({ missed: 0, at_ms: Date.now() })}\n\n`;
  const streams = [];
  const page = await open(t, PAGE, async (page) => {
    await page.route("**/page/view", (route) => route.fulfill({ json: view }));
    await page.route("**/v1/events*", (route) => streams.push(route));
  });
  await becomes(() => streams.length, 1);
  await streams[0].fulfill({ contentType: "text/event-stream", body: snapshot });
  await becomes(() => streams.length, 2);
  const n2 = view.members.find(({ name }) => name === "n2");
  Object.assign(n2, { status: "failed", since_s: 0, history: [] });
  await becomes(async () => (await eventTexts(page))[0], "n2 is down");
  await streams[1].continue();
  await becomes(async () => (await eventTexts(page)).slice(0, 2), ["n2 is down", GAP]);
});

test("events and problems name a member as it is written, and never by its id", () =>
  visit({}, async (page) => {
    const data = { at_ms: Date.now(), event: "removed", text: "n9 is no longer listed", name: "n9", member: null };
    const hash = { ...data, event: "forgotten", text: "the record of the dead member 52cfd58de991c358 was dropped" };
    const message = (data, id) => `id: ${id}\nevent: ${data.event}\ndata: ${JSON.stringify(data)}\n\n`;
    const body = `retry: 600000\n${[hash, data].map(message).join("")}`;
    await page.route("**/v1/events*", async (route) => {
      await page.locator("#problems").getByText("is slow").waitFor();
      await route.fulfill({ contentType: "text/event-stream", body });
    });
    await reloadWith(page, (view) => view.problems.unshift({ about: "n2", text: "n2 is slow" }));
    await page.locator("#event-list").getByText("is no longer listed").waitFor();
    assert.ok((await eventTexts(page)).includes("n9 is no longer listed"));
    assert.doesNotMatch(await page.locator("#event-list").innerText(), /52cfd58d/);
    assert.equal(await page.locator("#problems li div").first().innerText(), "n2 is slow.");
  }));

test("the filter matches statuses and tags as `headcount members` does", () =>
  visit({}, async (page) => {
    const changes = {
      n1: { tags: { role: "api" } },
      n2: { tags: { role: "api-gw" } },
      n3: { tags: { note: "back up soon" } },
      n4: { serving: "not_serving", tags: { note: "not sure" } },
      n5: { tags: { backup: "nightly", role: "api" } },
    };
    await reloadWith(page, ({ members }) => {
      for (const member of members) {
        Object.assign(member, { status: member.name === "n5" ? "failed" : "alive" }, changes[member.name]);
      }
    });
    const expected = {
      up: "n1 n2 n3 n4",
      failed: "n5",
      "role=api": "n1 n5",
      Alive: "n1 n2 n3 n4",
      "down role=api": "n5",
      "up down": "n1 n2 n3 n4 n5",
      "role=API": "",
      'role="api-gw"': "n2",
      "note=back up soon": "n3",
      'note="back up soon"': "n3",
      "up 'note=back up soon'": "n3",
      'down note="back up soon"': "",
      '"up soon"': "n3",
      'note="not sure"': "n4",
      serving: "n1 n2 n3",
      "not serving": "n4",
      night: "n5",
    };
    for (const [filter, names] of Object.entries(expected)) {
      await page.getByLabel("Filter members").fill(filter);
      const found = async () => [filter, (await page.locator("#list tbody a").allInnerTexts()).sort().join(" ")];
      await becomes(found, [filter, names]);
    }
  }));

test("the focus is never under the head of the member list", () =>
  visit({}, async (page) => {
    await reloadWith(page, ({ members, words }) => {
      while (members.length < 60) {
        members.push({ ...members[0], name: `n${members.length + 1}` });
        words.push(words[0]);
      }
    });
    await page.getByLabel("Filter members").focus();
    for (let row = 0; row < 30; row++) await page.keyboard.press("ArrowDown");
    const isCovered = () =>
      document.activeElement.getBoundingClientRect().top <
      document.querySelector("#list th").getBoundingClientRect().bottom;
    const hidden = [];
    for (let row = 1; row < 20; row++) {
      await page.keyboard.press("ArrowUp");
      if (await page.evaluate(isCovered)) hidden.push(row);
    }
    assert.deepEqual(hidden, []);
  }));

test("at 360 px, the header shows the whole name of the node", () =>
  visit({ viewport: { width: 360, height: 640 } }, async (page) => {
    await reloadWith(page, (view) => {
      view.node = view.members.find(({ name }) => name === "n1").name = "ip-10-0-12-101.eu-west-1.compute.internal";
      view.cluster = "shop-production";
    });
    await save(page, "header");
    assert.ok(await page.locator("#observer").evaluate((it) => it.scrollWidth <= it.clientWidth));
    assert.equal(await page.evaluate(() => document.documentElement.scrollWidth), 360);
  }));

test("a drawer says in its own words that the node does not answer, and only while that is so", async (t) => {
  const page = await open(t, PAGE);
  await page.context().setOffline(true);
  await page.locator("#list").getByRole("link", { name: "n2" }).click();
  const note = page.getByRole("dialog").getByText("n1 does not answer, so this page cannot ask n2.");
  await note.waitFor();
  await save(page, "stale-drawer");
  await page.context().setOffline(false);
  await note.waitFor({ state: "hidden" });
});
