// The console's overview, changes, policies and search on a standalone broker. `HULSE` names the binary.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { after, afterEach, before, describe, it } from "node:test";
import { client, eventually, launch, openTab, rest, startBroker } from "./harness.js";

const TOPICS = "persistent/public/default";
const MARKUP = `<img src=x onerror=alert(1)>"'+%41#?`;

describe("operating a broker", { timeout: 500_000 }, () => {
  let browser, broker, admin, tab;

  const hulse = (args, input) => execFileSync(process.env.HULSE, [...args, "--url", broker.web], { input, encoding: "utf8" });
  const confirm = async (verb, notice) => {
    await tab.press("Review");
    await tab.press(verb);
    await tab.shows("#notice", notice);
  };

  before(async () => {
    [browser, broker] = await Promise.all([launch(), startBroker(["hulse.diskSpaceMb=1000"])]);
    admin = rest(broker.web);
    tab = await openTab(browser, broker.web);
    // Waiting messages count as stalled at once, instead of after a minute.
    await tab.page.route(/\/hulse\/(overview|lag)/, (route) => route.continue({ url: `${route.request().url()}&stalledAfter=0` }));
  });
  afterEach(() => tab.check());
  after(() => Promise.all([broker.stop(), browser.close()]));

  it("leads from / to an overview with problems first, and marks what is stalled", async () => {
    await tab.page.goto(broker.web);
    await tab.shows("main > section:first-of-type", "Problems Nothing needs attention.");
    hulse(["topics", "create", "wide", "--partitions", "3"]);
    for (const [topic, count] of [["few", 9], ["wide", 1200], ["none", 0]]) {
      await admin("PUT", `${TOPICS}/${topic}/subscription/on-${topic}`);
      if (count > 0) hulse(["produce", topic, "-m", "x", "-n", String(count)]);
    }
    await admin("POST", `${TOPICS}/few/backlogQuota`, { limitSize: 1, policy: "producer_exception" });
    await tab.shows(tab.region("Problems"), /few has reached its backlog quota .* on-widestalled wide 1,200 \d+ s 0 on-fewstalled few 9 \d+ s 0$/);
    await tab.shows(".tiles", /Lag \(messages\) 1,209 Stored [\d.]+ KiB Disk free \d+ MiB Memory [\d.]+ MiB/);
    await tab.screenshot("overview");
    await tab.region("Subscriptions").getByRole("button", { name: "Sort by Subscription" }).click();
    await tab.shows(tab.region("Subscriptions"), /on-few.*on-none none 0 .*on-wide/);
    // The browser sorts this one.
    await tab.region("Problems").getByRole("button", { name: "Sort by Lag" }).click({ clickCount: 2 });
    await tab.shows(tab.region("Problems"), /on-few.*on-wide/);

    await tab.go("topics");
    await tab.shows("tbody", /^fewstalled .* none [^s]* widestalledpartitioned /);
    await tab.press("Sort by Backlog (entries)");
    await tab.shows("tbody", /^wide.* 1,200 .* few.* 9 .* none/);
    await tab.page.getByRole("link", { name: "wide" }).click();
    await tab.shows(tab.region("Subscriptions"), "on-widestalled");
  });

  it("shows lag without scrolling sideways at 390 px", async () => {
    await tab.page.setViewportSize({ width: 390, height: 844 });
    for (const [page, query] of [["overview"], ["topics"], ["topic", { topic: "wide" }], ["subscription", { topic: "wide", subscription: "on-wide" }]]) {
      await tab.go(page, query);
      await eventually(async () => {
        const { x, width } = await tab.page.getByText("1,200", { exact: true }).first().boundingBox();
        assert.ok(x + width <= 390, page);
      });
      assert.equal(await tab.page.evaluate(() => document.documentElement.scrollWidth), 390, page);
      await tab.screenshot(`narrow-${page}`);
    }
    await tab.page.setViewportSize({ width: 1280, height: 860 });
  });

  it("creates and deletes topics and subscriptions, only after a confirmation", async () => {
    const path = `${TOPICS}/${encodeURIComponent(MARKUP)}`;
    await tab.go("topics");
    await tab.press("Create topic…");
    await tab.field("Name").fill(MARKUP);
    await tab.field("Partitions (0 is not partitioned)").fill("2");
    await confirm("Create", `Created persistent://public/default/${MARKUP}.`);
    await tab.shows("h1", MARKUP);
    await admin("PUT", `${path}/subscription/a%20b`);
    await admin("POST", `/hulse/publish/${path}`, { payload: "" });
    await tab.press("Create subscription…");
    await tab.field("Name").fill("a+b");
    await tab.field("Start").selectOption("earliest");
    await confirm("Create", "Created subscription a+b.");
    await tab.page.getByRole("link", { name: "a+b" }).click();
    await tab.shows(".tiles", "Lag (messages) 1");
    await tab.press("Delete…");
    await tab.shows("dialog", "Subscription a+b Backlog 1 entry");
    await tab.press("Delete");
    await tab.shows("#notice", "Deleted subscription a+b.");
    assert.deepEqual(await admin("GET", `${path}/subscriptions`), ["a b"]);

    const app = await client(broker);
    await app.call(`PRODUCER topic=${JSON.stringify(`${MARKUP}-partition-0`)} producer_id=1 request_id=1`, "PRODUCER_SUCCESS");
    await tab.press("Delete…");
    await tab.press("Review");
    await tab.screenshot("delete");
    await tab.press("Delete");
    await tab.shows("dialog [role=alert]", /producer|client/i);
    assert.equal((await admin("GET", `${path}/partitions`)).partitions, 2);
    await tab.press("Back");
    await tab.field("Connected clients (1)").selectOption("true");
    await confirm("Delete", "Deleted persistent://");
    await tab.shows("h1", "Topics");
    assert.deepEqual(await admin("GET", `${TOPICS}/partitioned`), ["persistent://public/default/wide"]);
    assert.equal(await tab.page.locator("main img").count(), 0);
    app.close();
  });

  it("shows policies as the command line does, and sets and removes them", async () => {
    const set = async (policy, values) => {
      await tab.press(`Set ${policy}`);
      for (const [label, text] of Object.entries(values)) {
        await (/^(true|false|\w+_\w+)$/.test(text) ? tab.field(label).selectOption(text) : tab.field(label).fill(text));
      }
      await confirm("Set", `Set ${policy} of `);
    };
    const row = (policy) => tab.page.locator("tbody tr", { has: tab.page.getByText(policy, { exact: true }) });
    await tab.go("policies");
    await tab.press("Set retention");
    await tab.field("time").fill("7");
    await tab.press("Review");
    await tab.shows("dialog [role=alert]", "'7' is not a valid time");
    await tab.screenshot("policy");
    await tab.page.keyboard.press("Escape");
    await set("retention", { time: "7d", size: "20GiB" });
    assert.deepEqual(await admin("GET", "namespaces/public/default/retention"), { retentionTimeInMinutes: 10_080, retentionSizeInMB: 20_480 });
    await set("anti-affinity", { Value: MARKUP });
    await set("backlog-quota-age", { age: "30m", policy: "producer_exception" });
    await set("auto-topic-creation", { allow: "true" });
    await set("encryption-required", { Value: "true" });
    await tab.press("Remove encryption-required");
    await tab.press("Remove");
    await tab.shows(row("encryption-required"), "broker false");

    await tab.go("topic", { topic: "wide" });
    await tab.page.locator("main").getByRole("link", { name: "Policies" }).click();
    await tab.shows(row("retention"), "namespace size=20GiB time=7d");
    await set("retention", { time: "1h" });
    await set("message-ttl", { Value: "30d" });
    await set("subscription-types-enabled", { Value: "Shared, Failover" });
    await set("dispatcher-pause-on-ack-state-persistent", { Value: "true" });
    await tab.shows(row("retention"), "topic size=20GiB time=1h");
    await tab.screenshot("policies");
    for (const line of hulse(["policies", "get", "wide"]).trimEnd().split("\n").slice(1)) {
      const [policy, level, value] = line.split(/ {2,}/);
      const cells = await row(policy).locator("td").allInnerTexts();
      const fields = (text) => text.replace(/^–$|=$/, (found) => (found === "=" ? "=-" : "-")).split(" ").filter((one) => !one.endsWith("=-")).map((one) => one.replace(/\.0$/, "")).sort().join(" ") || "-";
      assert.deepEqual([cells[1], fields(cells[2])], [level, fields(value)], policy);
    }
    await tab.press("Remove retention");
    await tab.press("Remove");
    await tab.shows(row("retention"), "namespace size=20GiB time=7d");
  });

  it("lists connections and producers", async () => {
    const app = await client(broker);
    await app.call(`PRODUCER topic="none" producer_id=1 request_id=1 producer_name=${JSON.stringify(MARKUP)}`, "PRODUCER_SUCCESS");
    await app.call('SUBSCRIBE topic="none" subscription="on-none" subType=Shared consumer_id=1 request_id=2', "SUCCESS");
    await tab.go("clients");
    await tab.shows(tab.region("Connections"), new RegExp(`127.0.0.1:\\d+ console-test ${broker.web.slice(7)} 1 1 0 0$`));
    await tab.shows(tab.region("Producers"), `none ${MARKUP} `);
    await tab.screenshot("clients");
    await tab.field("Filter").fill("ONERROR");
    await tab.shows(tab.region("Connections"), "No connection that matches the filter");
    await tab.shows(tab.region("Producers"), MARKUP);
    app.close();
  });

  it("searches a bounded number of messages at a time, in all partitions", async () => {
    hulse(["topics", "create", "log", "--partitions", "2"]);
    hulse(["produce", "log", "-m", "the first Needle", "--key", "k"]);
    hulse(["produce", "log"], "hay\n".repeat(10_100));
    hulse(["produce", "log", "-m", "last", "--property", "needle=1"]);
    await tab.go("topic", { topic: "log" });
    await tab.field("Text to search for").fill("needle");
    // A step also ends after ten seconds, so the page's clock stands still.
    await tab.page.evaluate(() => Object.assign(performance, { now: () => 0 }));
    await tab.press("Search");
    await tab.shows(tab.region("Messages"), /1 match in 10,000 messages, and more are stored\. .*partition 0last/);
    await tab.screenshot("search");
    await tab.press("Search further");
    await tab.shows(tab.region("Messages"), /1 match in the next 102 messages, which is all\. .* k partition 1the first Needle$/);
  });

  it("ends a step of a search after ten seconds", async () => {
    await tab.go("topic", { topic: "log" });
    await tab.field("Text to search for").fill("needle");
    await tab.page.evaluate((time) => Object.assign(performance, { now: () => (time += 6000) }), 0);
    await tab.press("Search");
    await tab.shows(tab.region("Messages"), "1 match in 100 messages, and more are stored.");
  });
});
