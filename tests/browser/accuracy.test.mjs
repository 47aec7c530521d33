// The web UI must look neither better nor worse than the cluster is. `tests/tests/it/page.rs` runs this. HEADCOUNT is
// the program, and CHROMIUM the browser. Each test starts its own processes.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { createInterface } from "node:readline";
import { after, before, test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { isDeepStrictEqual } from "node:util";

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

/** Runs the program until the test ends. Returns the process and the address of its web UI. */
async function start(t, words) {
  const child = spawn(HEADCOUNT, words.split(" "), { stdio: ["ignore", "pipe", "ignore"] });
  t.after(() => child.kill("SIGKILL"));
  const url = await new Promise((resolve, reject) => {
    child.on("exit", () => reject(new Error(`headcount ${words} has exited`)));
    createInterface({ input: child.stdout }).on("line", (line) => {
      const [, address] = /(?:http|HEADCOUNT_AGENT)=(\S+)/.exec(line) ?? [];
      if (address) resolve(`http://${address}`);
    });
  });
  return { child, url };
}

const get = async (url) => (await fetch(url)).json();
const local = (t, nodes, http = "127.0.0.1:0") =>
  start(t, `local --nodes ${nodes} --steps converge --keep --period 300ms --http ${http}`);
const agent = (t, name, flags = "") => start(t, `agent --name ${name} --bind 127.0.0.1:0 --http 127.0.0.1:0${flags}`);

/** Opens the page. `prepare` runs before it loads. A script error fails the test. */
async function open(t, url, { width = 1440, height = 900, prepare } = {}) {
  const context = await browser.newContext({ viewport: { width, height } });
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

/**
 * Opens the page of an agent called a, with a view that the test controls. The test can also advance `page.clock`.
 * `members` has the fields in which each further member differs from a.
 */
async function openWithView(t, members, { path = "/", ...options } = {}) {
  const { url } = await agent(t, "a");
  const view = await get(`${url}/page/view`);
  for (const { words, ...member } of members) {
    view.members.push({ ...view.members[0], ...member });
    view.words.push({ ...view.words[0], ...words });
  }
  const server = { view, answer: (route) => route.fulfill({ json: view }) };
  const prepare = async (page) => {
    await page.clock.install();
    await page.route("**/page/view", (route) => server.answer(route));
    await options.prepare?.(page);
  };
  const page = await open(t, url + path, { ...options, prepare });
  return { page, server };
}

/** Advances the page's clock in small steps until `read` gives this value. */
const advancesTo = (page, read, expected) =>
  becomes(async () => {
    await page.clock.runFor(500);
    return read();
  }, expected);

const node = (page, name) => page.locator(`#local [data-node="${name}"]`);
const button = (page, name) => page.locator("#local").getByRole("button", { name, exact: true });
const shows = (page, selector, text) => page.locator(selector).getByText(text).first().waitFor();

async function press(page, name, nodes, answer) {
  for (const name of nodes) await node(page, name).click();
  await button(page, name).click();
  await shows(page, "#local-note", answer);
}

/** Whether the locator finds an element whose middle is in the window, and not covered. */
const isInSight = (locator) =>
  locator.evaluateAll((elements) =>
    elements.some((element) => {
      const { x, y, width, height } = element.getBoundingClientRect();
      return element.contains(document.elementFromPoint(x + width / 2, y + height / 2));
    }),
  );

const nextFrames = (page) =>
  page.evaluate(() => new Promise((resolve) => requestAnimationFrame(() => requestAnimationFrame(resolve))));

test("a partition is not called converged when a member has joined from outside", async (t) => {
  const { url } = await local(t, 4);
  await agent(t, "mine", ` --cluster local --period 300ms --seed ${(await get(`${url}/local`)).nodes[0].address}`);
  await becomes(async () => (await get(`${url}/v1/links`)).summary, "1 view among 5 nodes: converged");
  const page = await open(t, url);
  await shows(page, "#agreement", /: converged/);

  // The moment after the cut, when no node has noticed it, lasts as long as this route.
  const cluster = await get(`${url}/local`);
  cluster.nodes[3].side = 1;
  await page.route("**/local", (route) => route.fulfill({ json: cluster }));
  await shows(page, "#agreement", "still converging, the network was cut");
  await page.unroute("**/local");

  await press(page, "Partition", ["n3", "n4"], "Partitioned");
  await shows(page, "#agreement", "4 nodes: partitioned into 2 views; not counted: 1 member that joined from outside");
});

test("a partition needs two sides, and one side alone is not the cluster", async (t) => {
  const page = await open(t, (await local(t, 5)).url);
  await press(page, "Partition", ["n1", "n2", "n3", "n4", "n5"], "A partition needs two sides");
  await press(page, "Partition", ["n1", "n2", "n3"], "Partitioned n4, n5");
  await press(page, "Pause", ["n4", "n5"], "Paused");
  await shows(page, "#agreement", "converged on this side");
});

test("seven tabs all act and show events", async (t) => {
  const { url } = await local(t, 4);
  const tabs = [await open(t, url, { width: 500, height: 400 })];
  while (tabs.length < 7) {
    const tab = await tabs[0].context().newPage();
    await tab.goto(`${url}/?node=n${(tabs.length % 3) + 1}`);
    await shows(tab, "#connection", "Live");
    tabs.push(tab);
  }
  await press(tabs[6], "Kill", ["n4"], "Killed n4");
  for (const tab of tabs) await shows(tab, "#event-list", /failed|declared down/);
  await shows(tabs[0], "#event-list", /newer tabs have the connections/);
  // The first tab gets its stream back when newer tabs close.
  const stream = tabs[0].waitForRequest("**/v1/events*");
  for (const tab of tabs.slice(1)) await tab.goto("about:blank");
  await stream;
});

test("an age does not fall at a redraw, or after a slow answer", async (t) => {
  const { page, server } = await openWithView(t, [{ name: "b", since_s: 10 }]);
  const age = async () => Number.parseInt(await page.locator('#list [data-key="b"] .since').innerText(), 10);
  const now = () => page.evaluate(() => Date.now());
  const start = Date.parse(await page.locator('#list [data-key="b"] time').getAttribute("datetime"));
  server.answer = async (route) => {
    // This answer seems to have been on its way for more than a second.
    server.view.members[1].since_s = ((await now()) - start) / 1_000 - 1.2;
    await route.fulfill({ json: server.view });
  };
  const ages = [];
  for (let step = 0; step < 16; step++) {
    await page.clock.runFor(400);
    ages.push(await age());
    await page.getByLabel("Filter members").fill(step % 2 ? "" : "b");
    await page.clock.runFor(20);
    ages.push(await age());
  }
  assert.deepEqual(ages, ages.toSorted((a, b) => a - b));
  assert.ok(ages.at(-1) > ages[0]);
});

test("Enter opens the member with the typed name", async (t) => {
  const names = ["web-1", "n05", "n50", "n7", "n07"];
  const down = { name: "web-10", status: "failed", words: { look: "failed" } };
  const { page } = await openWithView(t, [down, ...names.map((name) => ({ name }))]);
  for (const [typed, name] of Object.entries({ "web-1": "web-1", n5: "n05", n07: "n07", n7: "n7" })) {
    await page.getByLabel("Filter members").fill(typed);
    await page.keyboard.press("Enter");
    await becomes(() => page.locator("#drawer-title span").allTextContents(), [name]);
  }
});

test("after a timeout the page soon asks again", async (t) => {
  const { page } = await openWithView(t, []);
  await page.evaluate(() => {
    const { fetch } = window;
    window.askedAt = [];
    // A stalled connection, on the page's own clock.
    window.fetch = (path, options) => {
      if (path !== "/page/view") return fetch(path, options);
      askedAt.push(performance.now());
      return new Promise((_, reject) => options.signal.addEventListener("abort", reject));
    };
  });
  await advancesTo(page, () => page.evaluate(() => askedAt.length >= 2), true);
  const [first, second] = await page.evaluate(() => askedAt);
  // The timeout is 3 s and the pause 1 s. The rest is a margin for a busy machine.
  assert.ok(second - first < 9_000, `${second - first} ms between the requests`);
});

test("the keyboard reaches the actions of 60 nodes, and the focus stays in sight", async (t) => {
  const { url } = await local(t, 3);
  const cluster = await get(`${url}/local`);
  while (cluster.nodes.length < 60) cluster.nodes.push({ ...cluster.nodes[0], name: `n${cluster.nodes.length + 1}` });
  const prepare = (page) => page.route("**/local", (route) => route.fulfill({ json: cluster }));
  const page = await open(t, url, { width: 1280, height: 800, prepare });
  await node(page, "n60").waitFor();
  await page.evaluate(() => {
    document.querySelector("main").style.paddingBottom = "100vh";
    scrollBy(0, document.querySelector("#filter").getBoundingClientRect().top - 20);
  });
  await nextFrames(page);
  const isFocusOnTop = () =>
    page.evaluate(() => {
      const { x, y, width, height } = document.activeElement.getBoundingClientRect();
      return !document.elementFromPoint(x + width / 2, y + height / 2).closest("#local");
    });
  for (const key of ["/", "Shift+Tab", "Shift+Tab"]) {
    await page.keyboard.press(key);
    await becomes(isFocusOnTop, true);
  }

  await page.evaluate(() => scrollTo(0, 300));
  await node(page, "n3").focus();
  for (const key of ["ArrowRight", "ArrowRight", "Space", "Tab"]) await page.keyboard.press(key);
  await shows(page, "#local-note", "Choose what happens to n5");
  assert.deepEqual(await page.evaluate(() => [document.activeElement.textContent, scrollY > 200]), ["Kill", true]);

  await page.setViewportSize({ width: 375, height: 700 });
  await nextFrames(page);
  await page.evaluate(() => scrollTo(0, 0));
  for (const part of ["#verdict", "#counts"]) await becomes(() => isInSight(page.locator(part)), true);
  const focus = page.locator("#local .node:focus");
  await node(page, "n1").focus();
  const first = await focus.boundingBox();
  await page.keyboard.press("ArrowDown");
  const below = await focus.boundingBox();
  assert.ok(below.x === first.x && below.y > first.y, JSON.stringify([first, below]));
  for (const [key, name] of Object.entries({ ArrowUp: "n1", End: "n60", Home: "n1" })) {
    await page.keyboard.press(key);
    assert.equal(await focus.getAttribute("data-node"), name, key);
  }
  cluster.nodes[0].side = 1;
  await page.getByRole("group", { name: "Side 2" }).locator(".node:focus").waitFor();
});

test("the page stays on the node that saw a kill, says why, and follows Back", async (t) => {
  const page = await open(t, (await local(t, 3)).url);
  await press(page, "Kill", ["n1"], "Killed n1");
  await shows(page, "#event-list", /failed|declared down/);
  await press(page, "Restart", ["n1"], "Restarted n1");
  assert.equal(await page.getByLabel("seen from").inputValue(), "n2");
  await shows(page, "#chooser", "because n1 was not running");

  await page.goto(new URL("/?node=bogus", page.url()).href);
  await shows(page, "#chooser", "because there is no node bogus");
  await page.locator("#list").getByRole("link", { name: "n2" }).click();
  await page.getByLabel("seen from").selectOption("n3");
  const own = () => page.locator("#list tbody th", { hasText: "this node" }).innerText();
  await becomes(own, "n3 this node");
  await page.goBack();
  await becomes(own, "n1 this node");
  assert.equal(await page.getByLabel("seen from").inputValue(), "n1");
});

test("a double click acts once", async (t) => {
  const page = await open(t, (await local(t, 3)).url);
  const actions = [];
  page.on("request", (request) => request.method() === "POST" && actions.push(request.url().split("/").at(-1)));
  // The second click comes after the answer.
  await press(page, "Add node", [], "Added n4");
  await button(page, "Add node").dispatchEvent("click", { detail: 2 });
  // The second click comes before the answer, as from a key that is held.
  await node(page, "n2").click();
  await button(page, "Restart").evaluate((button) => [button.click(), button.click()]);
  await shows(page, "#local-note", "Restarted n2");
  await node(page, "n3").click();
  await button(page, "Kill").dblclick();
  await shows(page, "#local-note", "Killed n3");
  assert.deepEqual(actions, ["add", "restart", "kill"]);
});

test("suggested commands name the agent", async (t) => {
  const { url } = await agent(t, "a");
  await fetch(`${url}/v1/serving`, { method: "PUT", body: JSON.stringify({ serving: "draining" }) });
  const page = await open(t, url);
  const command = `headcount undrain --agent ${new URL(url).host}`;
  await becomes(() => page.locator("#problems code", { hasText: "undrain" }).allTextContents(), [command]);
});

test("a drawer that covers the verdict names the node that does not answer", async (t) => {
  const { page, server } = await openWithView(t, [{ name: "b" }], { path: "/#member=b", width: 440, height: 500 });
  await shows(page, "#drawer-title", "up");
  server.answer = (route) => route.abort();
  await advancesTo(page, () => page.locator("#drawer").getByText("the view of a, which does not answer").count(), 1);
  assert.equal(await page.locator("#drawer-title").innerText(), "b");

  await page.keyboard.press("Escape");
  await page.locator("#members").evaluate((members) => members.scrollIntoView());
  assert.equal(await isInSight(page.locator("#verdict")), false);
  await advancesTo(page, () => isInSight(page.getByText(/^Out of date since .* a does not answer/)), true);
});

test("a long name leaves the measurements of the drawer in sight", async (t) => {
  const name = "db-primary.prod.eu-central-1.internal.example.com";
  const { page, server } = await openWithView(t, [{ name }], { path: "/#member=a" });
  server.view.contacts = [{ name, link: { latency_ms: 1, jitter_ms: 1, loss: 0, samples: 9 } }];
  await advancesTo(page, () => page.locator("#drawer td").count(), 3);
  for (const width of [1440, 375]) {
    await page.setViewportSize({ width, height: 900 });
    assert.equal(await page.locator("#drawer").evaluate((it) => it.scrollWidth - it.clientWidth), 0, `${width} px`);
  }
});

test("the focus stays in sight when its row moves, unless the reader has scrolled away", async (t) => {
  const members = Array.from({ length: 59 }, (_, index) => ({ name: `n${index + 2}` }));
  const { page, server } = await openWithView(t, members);
  await page.getByLabel("Filter members").focus();
  for (let row = 0; row < 30; row++) await page.keyboard.press("ArrowDown");
  const focus = page.locator('#list [data-key="n30"] a:focus');
  const moveTo = async (status, row) => {
    server.view.members[29].status = server.view.words[29].look = status;
    await advancesTo(page, () => page.locator('#list [data-key="n30"]').evaluate((it) => it.rowIndex), row);
    return isInSight(focus);
  };
  assert.deepEqual([await moveTo("failed", 1), await moveTo("alive", 30)], [true, true]);
  await page.locator("#members .scroll").evaluate((list) => list.scrollTo(0, 0));
  assert.equal(await moveTo("left", 60), false);
});

test("the matrix is marked while it is older than the view", async (t) => {
  const report = (status) => ({ node: "a", links: [{ name: "b", status }] });
  const links = { node: "a", live: 1, age_s: 0, reports: [report("alive")], silent: [] };
  const prepare = (page) => page.route("**/v1/links", (route) => route.fulfill({ json: links }));
  const { page } = await openWithView(t, [{ name: "b", status: "failed" }], { prepare });
  await shows(page, "#matrix", "Out of date");
  links.reports = [report("failed")];
  await advancesTo(page, () => page.locator("#matrix").getByText("Out of date").count(), 0);
});

test("paused events belong to the node whose view is shown", async (t) => {
  const { url } = await local(t, 3);
  const view = await get(`${url}/local/nodes/n2/page/view`);
  view.members[2].name = "only-at-n2";
  const page = await open(t, url);
  await page.route("**/n2/page/view", (route) => route.fulfill({ json: view }));
  await page.locator("#pause").click();
  await page.getByLabel("seen from").selectOption("n2");
  await shows(page, "#event-list", "only-at-n2");
});

test("the ring drops the links of a member that is killed", async (t) => {
  const { url } = await local(t, 3);
  const isMeasured = ({ link }) => link?.samples > 0;
  await becomes(async () => (await get(`${url}/v1/members/n3/view`)).contacts.some(isMeasured), true);
  const page = await open(t, `${url}/#member=n3`);
  await page.locator("#ring .link").first().waitFor({ state: "attached" });
  await press(page, "Kill", ["n3"], "Killed n3");
  await shows(page, "#drawer-title", "down");
  assert.equal(await page.locator("#ring .link").count(), 0);
});

test("the controls show that the local cluster has stopped, and that it is back", async (t) => {
  const { child, url } = await local(t, 3);
  const page = await open(t, url);
  const green = () => page.locator("#local .alive").count();
  await becomes(green, 3);
  child.kill("SIGKILL");
  await once(child, "exit");
  await becomes(green, 0);
  await shows(page, "#local-note", "does not answer");
  await local(t, 3, new URL(url).host);
  await becomes(green, 3);
  await shows(page, "#local-note", "Select nodes");
});

test("a leave is one event after a reload, and the note keeps the name", async (t) => {
  const page = await open(t, (await local(t, 3)).url);
  // Only a member that was once in trouble has a history.
  await press(page, "Kill", ["n3"], "Killed n3");
  await shows(page, "#verdict", "n3 is down");
  await press(page, "Restart", ["n3"], "Restarted n3");
  await shows(page, "#verdict", "All 3 members are up");
  await press(page, "Leave", ["n3"], /^n3 left/i);
  const note = await page.locator("#local-note").innerText();
  await shows(page, "#event-list", "left");
  await page.reload();
  await shows(page, "#event-list", "left");
  const leaves = await page.locator("#event-list li", { hasText: "left" }).count();
  assert.deepEqual([note, leaves], ["n3 left the cluster gracefully.", 1]);
});

test("a matrix without rows is no sample", async (t) => {
  const page = await open(t, (await local(t, 3)).url);
  await press(page, "Kill", ["n1", "n2", "n3"], "Killed");
  await shows(page, "#matrix", "No node has a view");
  assert.doesNotMatch(await page.locator("#matrix").innerText(), /were asked/);
});

test("details: a name within a word, a link without pings, a long zone, and a click on empty space", async (t) => {
  const event = { at_ms: Date.now(), event: "name_wanted", text: "another process wants a", member: { name: "a" } };
  const body = `retry: 600000\nid: 1\nevent: name_wanted\ndata: ${JSON.stringify(event)}\n\n`;
  const prepare = (page) =>
    page.route("**/v1/events*", async (route) => {
      await page.locator("#list tbody tr").first().waitFor();
      await route.fulfill({ contentType: "text/event-stream", body });
    });
  const { page, server } = await openWithView(t, [{ name: "b", zone: "z".repeat(60) }], { path: "/#member=a", prepare });
  await shows(page, "#event-list", "process wants");
  const text = await page.locator("#event-list li > span").first().innerText();
  const zone = await page.locator("#list td.zone").last().boundingBox();

  server.view.contacts = [{ name: "b", link: { latency_ms: null, jitter_ms: 0, loss: 0, samples: 0 } }];
  server.view.cluster = "changed";
  await advancesTo(page, () => page.locator("#cluster").innerText(), "changed");
  const unanswered = await page.getByText("no ack").count();

  await page.locator("#drawer").click({ position: { x: 5, y: 880 } });
  assert.deepEqual(
    { text, isZoneNarrow: zone.width < 250, unanswered, hash: await page.evaluate(() => location.hash) },
    { text: "Another process wants a", isZoneNarrow: true, unanswered: 0, hash: "#member=a" },
  );
});
