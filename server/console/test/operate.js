// The console's overview, charts, changes, policies, permissions and search on a standalone broker. `HULSE` names the binary.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { after, afterEach, before, describe, it } from "node:test";
import { setTimeout as delay } from "node:timers/promises";
import { client, eventually, launch, openTab, rest, startBroker } from "./harness.js";

const TOPICS = "persistent/public/default";
const MARKUP = `<img src=x onerror=alert(1)>"'+%41#?`;

describe("operating a broker", { timeout: 500_000 }, () => {
  let browser, broker, admin, tab;

  const hulse = (args, input) => execFileSync(process.env.HULSE, [...args, "--url", broker.web], { input, encoding: "utf8" });
  const row = (name) => tab.page.locator("tbody tr", { has: tab.page.getByText(name, { exact: true }) });
  /** Confirms a change that has no form. */
  const remove = async (verb, subject, expected) => {
    await tab.press(`${verb} ${subject}`);
    await tab.press(verb);
    await tab.shows("#notice, dialog [role=alert]", expected);
  };

  before(async () => {
    [browser, broker] = await Promise.all([launch(), startBroker(["hulse.diskSpaceMb=1000", "maxTopicsPerNamespace=900", "dispatchThrottlingRatePerTopicInMsg=50000"])]);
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
    await tab.shows(tab.region("Problems"), /few has reached its backlog quota .* on-widestalled wide 1,200 \d+ s 0 0 on-fewstalled few 9 \d+ s 0 0$/);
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
    }
    await tab.page.setViewportSize({ width: 1280, height: 860 });
  });

  it("creates and deletes topics and subscriptions, only after a confirmation", async () => {
    const path = `${TOPICS}/${encodeURIComponent(MARKUP)}`;
    await tab.go("topics");
    await tab.press("Create topic…");
    await tab.field("Name").fill(MARKUP);
    await tab.field("Partitions (0 is not partitioned)").fill("2");
    await tab.confirm("Create", `Created persistent://public/default/${MARKUP}.`);
    await tab.shows("h1", MARKUP);
    await admin("PUT", `${path}/subscription/a%20b`);
    await admin("POST", `/hulse/publish/${path}`, { payload: "" });
    await tab.press("Create subscription…");
    await tab.field("Name").fill("a+b");
    await tab.field("Start").selectOption("earliest");
    await tab.confirm("Create", "Created subscription a+b.");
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
    await tab.confirm("Delete", "Deleted persistent://");
    await tab.shows("h1", "Topics");
    assert.deepEqual(await admin("GET", `${TOPICS}/partitioned`), ["persistent://public/default/wide"]);
    assert.equal(await tab.page.locator("main img").count(), 0);
    app.close();
  });

  it("groups and explains policies, with their levels, and sets and removes them", async () => {
    const set = async (policy, values) => {
      await tab.press(`Set ${policy}`);
      for (const [label, text] of Object.entries(values)) {
        await (await tab.field(label).evaluate((input) => input.matches("select")) ? tab.field(label).selectOption(text) : tab.field(label).fill(text));
      }
      await tab.confirm("Set", `Set ${policy} of `);
    };
    await tab.go("policies");
    await tab.shows(tab.region("Retention and backlog"),
      /retention How long .* size: keep nothing time: keep nothing broker .*message-ttl .* off broker .*backlog-quota .* size: unlimited/);
    await row("max-topics-per-namespace").locator("summary").click();
    await tab.shows(row("max-topics-per-namespace"), "900 broker maxTopicsPerNamespace");
    await set("max-topics-per-namespace", { Value: "unlimited" });
    await tab.shows(row("max-topics-per-namespace"), "unlimited namespace");
    await set("backlog-quota", { size: "0" });
    await tab.shows(row("backlog-quota"), "size: 0B");
    await set("backlog-quota", { size: "unlimited" });
    assert.equal((await admin("GET", "namespaces/public/default/backlogQuotaMap")).destination_storage.limitSize, -1);
    await set("dispatch-rate", { messages: "unlimited" });
    await tab.shows(row("dispatch-rate"), /messages: 50000 .* The namespace's value is ignored\. .* broker/);
    await remove("Remove", "dispatch-rate", "Removed");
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
    await set("auto-topic-creation", { allow: "on" });
    await set("encryption-required", { Value: "on" });
    await tab.press("Remove encryption-required");
    await tab.press("Remove");
    await tab.shows(row("encryption-required"), "off default");

    await tab.go("topic", { topic: "wide" });
    await tab.page.locator("main").getByRole("link", { name: "Policies" }).click();
    await tab.shows(row("retention"), "size: 20GiB time: 7d namespace");
    await set("retention", { time: "1h" });
    await set("message-ttl", { Value: "30d" });
    await set("subscription-types-enabled", { Value: "Shared, Failover" });
    await set("dispatcher-pause-on-ack-state-persistent", { Value: "on" });
    await tab.shows(row("retention"), "size: 20GiB time: 1h topic");
    await tab.screenshot("policies");
    const shown = new Map(await tab.page.locator("tbody tr").evaluateAll((rows) =>
      rows.map((one) => [one.querySelector("b").innerText, [...one.cells].map((cell) => cell.innerText.trim())])));
    for (const line of hulse(["policies", "get", "wide"]).trimEnd().split("\n").slice(1)) {
      const [policy, level] = line.split(/ {2,}/);
      assert.equal(shown.get(policy)[2].replace("default", "broker"), policy === "max-topics-per-namespace" ? "namespace" : level, policy);
      assert.doesNotMatch(shown.get(policy)[1], /(^|: )(0|-1|–|)$|superusers/m, policy);
    }
    await tab.press("Remove retention");
    await tab.press("Remove");
    await tab.shows(row("retention"), "size: 20GiB time: 7d namespace");
  });

  it("shows the version on every page, and fits each into 390 px", async () => {
    const { version } = await admin("GET", "/hulse/identity");
    await tab.page.setViewportSize({ width: 390, height: 844 });
    for (const page of ["Overview", "Topics", "Clients", "Tenants", "Namespaces", "Policies", "Permissions", "Recording"]) {
      await tab.go(page.toLowerCase());
      await tab.shows("h1", page);
      await tab.shows("header", version);
      assert.equal(await tab.page.evaluate(() => document.documentElement.scrollWidth), 390, page);
    }
    await tab.page.setViewportSize({ width: 1280, height: 860 });
  });

  it("creates, edits and deletes tenants and namespaces", async () => {
    await admin("PUT", "clusters/west", { serviceUrl: broker.web, brokerServiceUrl: `pulsar://127.0.0.1:${broker.port}` });
    await tab.go("tenants");
    await tab.press("Create tenant…");
    await tab.field("Name").fill("__proto__");
    await tab.field("Admin roles").fill(`CN=a,O=b\n${MARKUP}`);
    await tab.page.getByLabel("The comma is part").check();
    await tab.screenshot("tenant");
    await tab.confirm("Create", "Created tenant __proto__.");
    await tab.shows(row("__proto__"), MARKUP);
    await tab.screenshot("tenants");
    await tab.press("Edit __proto__");
    await tab.field("Admin roles").fill("CN=a,O=b");
    await tab.page.getByLabel("west").check();
    await tab.confirm("Save", "Saved tenant");
    assert.deepEqual(await admin("GET", "tenants/__proto__"), { adminRoles: ["CN=a,O=b"], allowedClusters: ["standalone", "west"] });

    await tab.page.getByRole("link", { name: "__proto__" }).click();
    for (const name of ["a", "b"]) {
      await tab.press("Create namespace…");
      await tab.field("Name").fill(name);
      await tab.confirm("Create", `Created namespace __proto__/${name}.`);
    }
    await tab.shows(row("__proto__/b"), /standalone \d+ TopicsPoliciesPermissions/);
    await tab.screenshot("namespaces");
    await tab.press("Create namespace…");
    await tab.field("Name").fill("a/unload");
    await tab.press("Review");
    await tab.press("Create");
    await tab.shows("dialog [role=alert]", "not valid");
    await tab.go("tenants");
    await remove("Delete", "__proto__", /active namespaces/);
    await tab.go("namespaces", { tenant: "__proto__" });
    // The second row takes the place of the first, whose button must then delete the second.
    await tab.field("Filter").fill("/b");
    await tab.shows("tbody", /^__proto__\/b/);
    await remove("Delete", "__proto__/b", "Deleted namespace __proto__/b.");
    await remove("Delete", "__proto__/a", "Deleted namespace __proto__/a.");
    await tab.go("tenants");
    await remove("Delete", "__proto__", "Deleted tenant");
    assert.ok(!(await admin("GET", "tenants")).includes("__proto__"));
  });

  it("takes a role with a comma only if the user says that it is one role", async () => {
    for (const [page, action, name, role] of [["tenants", "Create tenant…", "Name", "Admin roles"], ["permissions", "Grant on topic…", "Topic", "Role"], ["permissions", "Grant on subscription…", "Subscription", "Role"]]) {
      await tab.go(page);
      await tab.press(action);
      await tab.field(name).fill("x");
      if (name === "Topic") await tab.page.getByLabel("consume").check();
      await tab.field(role).fill("a, b");
      await tab.press("Review");
      await tab.shows("dialog form", "Commas do not separate roles.");
      await tab.screenshot(`comma-${name}`);
      await tab.page.getByLabel("The comma is part").check();
      await tab.press("Review");
      await tab.shows("dialog .facts", "a, b");
    }
  });

  it("grants and revokes on namespaces, topics and subscriptions, whatever the names", async () => {
    const [odd, name] = [`../${MARKUP}`, "a/b+%41"];
    const stored = async () => (await admin("GET", "namespaces/public/default")).auth_policies;
    const grants = [["Namespace", "public/default", odd], ["Namespace", "public/default", "__proto__"], ["Topic", "wide", ".."], ["Subscription", name, odd], ["Subscription", name, "b"]];
    await tab.go("permissions");
    for (const [kind, target, role] of grants) {
      await tab.press(`Grant on ${kind.toLowerCase()}…`);
      await tab.field("Role").fill(role);
      if (kind !== "Namespace") await tab.field(kind).fill(target);
      if (kind !== "Subscription") await tab.page.getByLabel("consume").check();
      await tab.confirm("Grant", `to ${role}. The broker warns: stored, but not enforced`);
      await tab.shows(tab.region(`${kind} grants`), `${role} ${target}`);
    }
    assert.deepEqual(await stored(), {
      namespace_auth: { [odd]: ["consume"], ["__proto__"]: ["consume"] },
      destination_auth: { "persistent://public/default/wide": { "..": ["consume"] } },
      subscription_auth_roles: { [name]: [odd, "b"] },
    });
    await tab.screenshot("permissions");
    for (const [, target, role] of grants) await remove("Revoke", `${role} on ${target}`, `Revoked the grant of ${role}.`);
    assert.deepEqual(Object.values(await stored()), [{}, {}, {}]);
    await tab.press("Grant on namespace…");
    await tab.field("Role").fill("..");
    await tab.page.getByLabel("consume").check();
    await tab.press("Review");
    await tab.shows("dialog [role=alert]", "cannot put the name '..' in a URL");
  });

  it("shows the latest messages of all partitions at once, and reads at most 64 together", async () => {
    await admin("PUT", `${TOPICS}/merged/partitions`, 66);
    for (const [key, partition] of [1, 2, 2, 63, 1, 2, 2, 2, 1, 63, 2, 1, 65].entries()) {
      await admin("POST", `/hulse/publish/${TOPICS}/merged-partition-${partition}`, { payload: "", key: String(key) });
      const published = Date.now();
      await eventually(() => assert.ok(Date.now() > published));
    }
    await tab.go("topic", { topic: "merged" });
    await tab.shows(".message .key", /^11 10 9 8 7 6 5 4 3 2$/);
    assert.ok((await tab.page.locator(".message").first().boundingBox()).y < 500);
    await tab.shows(tab.region("Messages"), "These are partitions 0–63 of 66.");
    await tab.press("More messages");
    await tab.shows(".message .key", /^11 .* 2 1 0$/);
    await tab.field("Partition").selectOption("Partitions 64–65");
    await tab.shows(".message .key", /^12$/);
    await tab.field("Partition").selectOption("Partition 1");
    await tab.field("Order").selectOption("Oldest first");
    await tab.shows(".message .key", /^0 4 8 11$/);
  });

  it("merges partitions without holes while they grow", async () => {
    await admin("PUT", `${TOPICS}/growing/partitions`, 2);
    await admin("PUT", `${TOPICS}/growing/subscription/s`);
    let count = 0;
    const publish = async (partitions) => {
      for (const partition of partitions) {
        await admin("POST", `/hulse/publish/${TOPICS}/growing-partition-${partition}`, { payload: "", key: String(count++) });
        await delay(2);
      }
    };
    const keys = async () => (await tab.page.locator(".message .key").allInnerTexts()).map(Number);
    // Partition 0 is read to its end at once, and partition 1 only after both have grown.
    await publish(`0${"1".repeat(24)}`);
    for (const page of ["topic", "subscription"]) {
      await tab.go(page, { topic: "growing", subscription: "s" });
      if (page === "topic") await tab.field("Order").selectOption("Oldest first");
      await tab.shows(".message .key", /^0 .* 9$/);
      const stored = [...Array(count).keys()];
      await publish("01");
      await tab.press("More messages");
      await eventually(async () => assert.deepEqual(await keys(), stored));
    }

    // Both grow after every read, by more than a page.
    let turn = Promise.resolve();
    const [peeks, before] = ["**/hulse/peek/**", count];
    await tab.page.route(peeks, (route) => (turn = turn.then(async () => {
      const response = await route.fetch();
      if (!route.request().url().includes("start=")) await publish("01".repeat(30));
      await route.fulfill({ response });
    })));
    const sent = tab.requests.length;
    await tab.go("topic", { topic: "growing" });
    await tab.shows(tab.region("Messages"), "More messages");
    assert.ok(tab.requests.slice(sent).filter((request) => request.url().includes("/hulse/peek/")).length <= 6);
    await tab.press("More messages");
    await tab.page.locator(".message").nth(59).waitFor();
    await tab.page.unroute(peeks);
    const shown = await keys();
    assert.ok(shown[0] >= before - 1);
    assert.deepEqual(shown, shown.map((_, index) => shown[0] - index));
  });

  it("continues a subscription's messages after the last one shown, despite acks", async () => {
    await admin("PUT", `${TOPICS}/shifting/subscription/s`);
    const keys = [...Array(30).keys()];
    for (const key of keys) await admin("POST", `/hulse/publish/${TOPICS}/shifting`, { payload: "", key: String(key) });
    await tab.go("subscription", { topic: "shifting", subscription: "s" });
    await tab.shows(".message .key", /^0 .* 9$/);
    await admin("POST", `${TOPICS}/shifting/subscription/s/skip/5`);
    await tab.press("More messages");
    await tab.shows(".message .key", keys.join(" "));
  });

  it("groups a partitioned subscription's rows by consumer and by reason, and counts each client once", async () => {
    await admin("PUT", `${TOPICS}/grouped/partitions`, 5);
    await admin("PUT", `${TOPICS}/grouped/subscription/s`);
    const app = await client(broker);
    for (const [id, [name, partition]] of [["w1", 0], ["w1", 1], ["w2", 2], ["w1", 3], ["twin", 4], ["twin", 4]].entries()) {
      const topic = `grouped-partition-${partition}`;
      await app.call(`SUBSCRIBE topic="${topic}" subscription="s" subType=Shared consumer_id=${id} request_id=${id} consumer_name="${name}"`, "SUCCESS");
      if (partition < 4) await admin("POST", `/hulse/publish/${TOPICS}/${topic}`, { payload: "" });
    }
    // The explanation of this partition has other figures.
    await admin("POST", `/hulse/publish/${TOPICS}/grouped-partition-0`, { payload: "" });
    const ledger = (await app.call("FLOW consumer_id=0 messagePermits=1", "MESSAGE")).get("message_id").get("ledgerId");
    await app.call(`ACK consumer_id=0 ack_type=Individual message_id=[{ledgerId=${ledger} entryId=0}] request_id=9`, "ACK_RESPONSE");
    await tab.go("subscription", { topic: "grouped", subscription: "s" });
    await tab.shows(tab.region("Consumers"), /Last ack w1no permits 0–1, 3 \S+ console-test 0 0 1 .* w2no permits 2 .* twin.* twin/);
    await tab.shows(tab.region("Why"), /Explanation 0–1, 3 no-permits [^']*'w1'[^']* 2 no-permits [^']*'w2'[^']* 4 caught-up/);
    await tab.region("Why").locator("summary").first().click();
    await admin("POST", `/hulse/publish/${TOPICS}/grouped-partition-4`, { payload: "" });
    await tab.shows(tab.region("Why"), new RegExp(`Partition 0 .*message ${ledger}:1:0.* Partition 3 .* 4 no-permits`));
    await tab.screenshot("grouped");
    await tab.press("Delete…");
    await tab.shows("dialog", "Connected clients (4)");
    for (const [id, name] of ["p", "p", "q"].entries()) {
      await app.call(`PRODUCER topic="grouped-partition-${id}" producer_id=${id} request_id=${id} producer_name="${name}"`, "PRODUCER_SUCCESS");
    }
    await tab.go("topic", { topic: "grouped" });
    await tab.shows(tab.region("Subscriptions"), "Shared 4 ");
    await tab.shows(tab.region("Producers"), /p 0–1 .* q 2 .*Z$/);
    await tab.screenshot("grouped-topic");
    await tab.press("Delete…");
    await tab.shows("dialog", "Connected clients (6)");
    app.close();
  });

  it("starts its charts from the broker's history", async (test) => {
    await eventually(async () => assert.equal((await admin("GET", `/hulse/history/${TOPICS}/wide`)).subscriptions["on-wide"].at(-2).lag, 1200));
    const other = await openTab(browser, broker.web);
    test.after(() => other.page.close());
    // Without live figures, a line can only come from the history.
    await other.page.route(/\/hulse\/(overview|lag)|stats\?/, (route) => route.abort());
    for (const [page, query] of [["overview"], ["overview", { namespace: "public/default" }], ["topic", { topic: "wide" }], ["subscription", { topic: "wide", subscription: "on-wide" }]]) {
      await other.go(page, query);
      for (const chart of ["Messages per second", "Lag in messages"]) await other.region(chart).locator('.series-0[d*="L"]').waitFor({ state: "attached" });
    }
    await other.shows(other.region("Lag in messages").locator(".axis"), "2,000 1,000 0");
    other.check();
  });

  it("draws history by the browser's clock in UTC, with its gaps, and fills in after a pause", async (test) => {
    const other = await openTab(browser, broker.web);
    test.after(() => other.page.close());
    await other.page.clock.setFixedTime("2030-01-01T12:00:00Z");
    let ages = [600, 590, 570, 560, 10];
    await other.page.route("**/hulse/history/**", (route) =>
      route.fulfill({ json: { intervalSeconds: 10, now: 1e6, missingBrokers: 1, points: [], subscriptions: { "on-wide": ages.map((age) => ({ time: 1e6 - age * 1000, lag: 1000 })) } } }));
    await other.go("topic", { topic: "wide" });
    const chart = other.region("Lag in messages");
    const draws = (pattern) => eventually(async () => assert.match(await chart.locator(".line").first().getAttribute("d"), pattern));
    await draws(/^M0.0 75.0h0L10.0 75.0M30.0 75.0h0L40.0 75.0M590.0 75.0h0(L600.0 60.0)+$/);
    assert.deepEqual(await chart.locator("text").allTextContents(), ["11:50", "11:55", "12:00"]);
    await other.shows("main", "The history lacks the topics of 1 broker");
    await chart.getByRole("img").hover();
    await other.shows(chart, /UTC 11:5\d:\d\d on-wide –$/);
    await chart.getByLabel("Time range").selectOption("2 min");
    await draws(/^M550.0 /);
    ages = [30, 20, 10];
    await other.page.clock.setFixedTime("2030-01-01T12:00:40Z");
    await draws(/^M350.0 [^M]*L450.0 75.0[^M]*L600.0 60.0$/);
    other.check();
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

describe("warnings", { timeout: 500_000 }, () => {
  const REQUESTS = /\/hulse\/warnings/;
  const PAGES = [["overview"], ["overview", { namespace: "public/default" }], ["topic", { topic: "orders" }], ["subscription", { topic: "orders", subscription: "billing" }]];
  let browser, broker, admin, tab, warnings;

  /** Subscribes after a message, which is a mistake. */
  const subscribeLate = async (topic, subscription, consumer) => {
    await admin("PUT", `${TOPICS}/${topic}`);
    await admin("POST", `/hulse/publish/${TOPICS}/${topic}`, { payload: "" });
    const app = await client(broker);
    await app.call(`SUBSCRIBE topic="${topic}" subscription="${subscription}" subType=Shared consumer_id=1 request_id=1 consumer_name=${JSON.stringify(consumer)}`, "SUCCESS");
    app.close();
  };
  /** The second request of a page begins after the first response has been shown. */
  const showsNone = async (page, query) => {
    await tab.go(page, query);
    for (let count = 0; count < 2; count++) await tab.page.waitForRequest(REQUESTS);
    assert.equal(await tab.page.locator(".warnings").innerText(), "", page);
  };

  before(async () => {
    [browser, broker] = await Promise.all([launch(), startBroker()]);
    admin = rest(broker.web);
    tab = await openTab(browser, broker.web);
    warnings = tab.region("Warnings");
  });
  afterEach(() => tab.check());
  after(() => Promise.all([broker.stop(), browser.close()]));

  it("shows nothing without any, and then each with its client and advice, as text", async () => {
    await showsNone("overview");
    await subscribeLate("orders", "billing", MARKUP);
    await tab.shows(warnings, /late-subscription The subscription began after .* Advice orders billing <img.* console-test 127\.0\.0\.1:\d+ 1 \d+ s ago$/);
    await warnings.getByRole("link", { name: "orders" }).click();
    await tab.shows("h1", "orders");
    for (const [page, query] of PAGES) {
      await tab.go(page, query);
      await tab.shows(warnings, `billing ${MARKUP} console-test`);
      assert.equal(await tab.page.locator("main img").count(), 0);
      await tab.screenshot(`warnings-${page}`);
      await warnings.getByText("Advice").click();
      await tab.shows(warnings.locator("code"), "--position earliest");
      await tab.page.setViewportSize({ width: 390, height: 844 });
      assert.equal(await tab.page.evaluate(() => document.documentElement.scrollWidth), 390, page);
      await tab.page.setViewportSize({ width: 1280, height: 860 });
    }
  });

  it("shows a subscription its own and those of the whole topic", async () => {
    await admin("PUT", `${TOPICS}/orders/subscription/audit`, { ledgerId: -1, entryId: -1 });
    await showsNone("subscription", { topic: "orders", subscription: "audit" });
    const [late] = await admin("GET", "/hulse/warnings");
    const ofTopic = { ...late, code: "late-compaction", subscription: null, client: null, text: MARKUP, advice: `Set \`${MARKUP}\`.` };
    await tab.page.route(REQUESTS, (route) => route.fulfill({ json: [late, ofTopic] }));
    await warnings.getByText("Advice").click();
    await tab.shows(warnings.locator("tbody"), `late-compaction ${MARKUP} Advice Set ${MARKUP}. – – 1`);
    assert.equal(await warnings.locator("tbody tr").count(), 1);
    await tab.page.unroute(REQUESTS);
  });

  it("limits the overview to the latest ten of its namespace", async () => {
    for (let index = 0; index < 10; index++) await subscribeLate(`topic-${index}`, "s", "c");
    await tab.go("overview");
    await tab.shows(warnings, "The latest 10 of 11 warnings.");
    assert.equal(await warnings.locator("tbody tr").count(), 10);
    await admin("PUT", "namespaces/public/other");
    await showsNone("overview", { namespace: "public/other" });
  });

  it("shows the rest of a page if they cannot be read", async () => {
    await tab.page.route(REQUESTS, (route) => route.fulfill({ status: 500, json: { reason: "out of order" } }));
    for (const [page, query] of PAGES) {
      await tab.go(page, query);
      await tab.shows("[role=alert]", "The warnings cannot be read: out of order");
      await tab.shows(page === "subscription" ? tab.region("Why") : tab.region("Subscriptions"), page === "subscription" ? "Explanation" : "Consumers");
    }
    await tab.page.unroute(REQUESTS);
    await tab.shows(warnings, "late-subscription");
    assert.equal(await tab.page.locator(".warnings [role=alert]").count(), 0);
  });

  it("silences codes by a policy", async () => {
    await tab.go("policies");
    await tab.press("Set silenced-warnings");
    await tab.field("Value").fill("late-subscription, unretained-messages");
    await tab.screenshot("warnings-policy");
    await tab.confirm("Set", "Set silenced-warnings of ");
    await tab.shows("tbody", "late-subscription, unretained-messages namespace");
    assert.deepEqual(await admin("GET", "namespaces/public/default/silencedWarnings"), ["late-subscription", "unretained-messages"]);
    await subscribeLate("quiet", "s", "c");
    assert.deepEqual(await admin("GET", `/hulse/warnings/${TOPICS}/quiet`), []);
  });
});
