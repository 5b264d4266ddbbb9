// The console on standalone brokers. `HULSE` names the binary.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { createHmac, randomBytes } from "node:crypto";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { after, afterEach, before, describe, it } from "node:test";
import { toHex } from "../web/bytes.js";
import { entryParts } from "../web/frame.js";
import { stringify } from "../web/json.js";
import { codecOf } from "../web/schema.js";
import { parseFields, tailOf } from "../web/transcript.js";
import { client, eventually, frameOf, launch, openTab, protocolOf, rest, scratch, start, startBroker } from "./harness.js";

const TOPICS = "persistent/public/default";
const JAVA_LINES = readFileSync(new URL("schemas.txt", import.meta.url), "utf8").split("\n").filter((line) => /^\d/.test(line));
const ORDER = '{"customer": "Zoë", "gift": true, "id": 9007199254740993, "lines": [{"count": -3, "sku": "A-1"}], "parent": {"customer": null, '
  + '"gift": false, "id": 0, "lines": null, "parent": null, "prices": null, "raw": null, "state": null, "weight": 0}, "prices": {"net": 12.5}, '
  + '"raw": "0x00ff", "state": "PAID", "weight": 0.1}';

/** What the Java client was given for each topic of `schemas.txt`. The console can encode the first group too. */
const ENCODABLE = {
  string: "grüß <b>x</b>",
  bool: "true",
  int8: "-8",
  int16: "-1600",
  int32: "-320000",
  int64: "-9223372036854775807",
  float: "0.1",
  double: "-2.5e+100",
  avro: ORDER,
  "avro-logical": '{"price": -12.05, "at": "2023-11-14T22:13:20.123Z", "a": "0x0102", "b": "0x0304"}',
  "protobuf-native": '{"name": "T", "fields": [{"kind": "TYPE_BOOL", "number": -7, "packed": true}], "oneofs": ["a", "b"], "syntax": "SYNTAX_PROTO3"}',
  "protobuf-map": '{"fields": [{"key": "k", "value": {"number_value": 1.5}}]}',
};
const DECODABLE = {
  ...ENCODABLE,
  utf16: "grüß",
  date: "2023-11-14T22:13:20.123Z",
  time: "12:34:56.000Z",
  timestamp: "2023-11-14T22:13:20.123Z",
  instant: "2023-11-14T22:13:20.123456789Z",
  "local-date": "2024-02-29",
  "local-time": "12:34:56.000000789",
  "local-date-time": "2024-02-29T12:34:56",
  json: '{"id": 9007199254740993, "customer": "Zoë", "state": "PAID", "lines": [{"sku": "A-1", "count": -3}]',
  protobuf: '{"name": "T", "fields": [{"1": 8, "3": -7, "8": 1}], "oneofs": ["a", "b"], "syntax": 1}',
  "kv-inline": '{"key": "k", "value": {"count": -3, "sku": "A-1"}}',
  "kv-separated": '{"key": 7, "value": {"sku": "A-1", "count": -3}}',
};

const base64 = (text) => Buffer.from(text).toString("base64");
const file = (name, text) => ({ name, mimeType: "text/plain", buffer: Buffer.from(text) });

/** Rejects the next messages of a topic or partition until its subscription's policy has moved them. */
async function rejectMessages(broker, { topic, subscription = "s", consumer = "worker", count, deliveries = 1, token }) {
  const app = await client(broker, token);
  const names = Object.entries({ topic, subscription, consumer_name: consumer }).map(([name, value]) => `${name}=${JSON.stringify(value)}`);
  await app.call(`SUBSCRIBE ${names.join(" ")} subType=Shared consumer_id=1 request_id=1`, "SUCCESS");
  app.send(`FLOW consumer_id=1 messagePermits=${count * deliveries}`);
  for (let left = count * deliveries; left > 0; left--) {
    const id = (await app.expect("MESSAGE")).get("message_id");
    app.send(`REDELIVER_UNACKNOWLEDGED_MESSAGES consumer_id=1 message_ids=[{ledgerId=${id.get("ledgerId")} entryId=${id.get("entryId")}}]`);
  }
  await app.call("CLOSE_CONSUMER consumer_id=1 request_id=2", "SUCCESS");
  app.close();
}

let browser;
before(async () => (browser = await launch()));
after(() => browser.close());

describe("without authentication", { timeout: 500_000 }, () => {
  let broker, admin, tab;

  /** Creates a topic with a subscription and messages. */
  async function fillTopic(topic, subscription, count) {
    await admin("PUT", `${TOPICS}/${topic}/subscription/${subscription}`);
    for (let index = 0; index < count; index++) {
      await admin("POST", `/hulse/publish/${TOPICS}/${topic}`, { payload: base64(`{"order":${index}}`), key: `k${index}` });
    }
  }

  const backlog = async (topic, route = "stats") => Object.values((await admin("GET", `${TOPICS}/${topic}/${route}`)).subscriptions)[0].msgBacklog;

  before(async () => {
    broker = await startBroker(["transactionCoordinatorEnabled=true"]);
    admin = rest(broker.web);
    tab = await openTab(browser, broker.web);
    const java = await client(broker);
    for (const line of JAVA_LINES) {
      await java.call(line.slice(line.indexOf(" C ") + 3), line.includes(" C SEND ") ? "SEND_RECEIPT" : "PRODUCER_SUCCESS");
    }
  });
  afterEach(() => tab.check());
  after(() => broker.stop());

  it("is served at /ui under a policy that refuses markup from strings", async () => {
    const response = await tab.page.goto(`${broker.web}/ui`);
    assert.match(response.headers()["content-security-policy"], /^default-src 'none'; script-src 'self';/);
    await tab.shows("h1", "Overview");
    await tab.go("topics");
    await tab.shows(tab.region("Topics"), /avro [\d–]+ [\d–]+ 1 0 0 \d+ B/);
    await assert.rejects(tab.page.evaluate(() => (document.body.innerHTML = "<b></b>")), /TrustedHTML/);
    await eventually(() => assert.match(tab.problems.join(), /TrustedHTML/));
    tab.problems.length = 0;
    await tab.screenshot("topics");
    await tab.go("cluster");
    await tab.shows(tab.region("Brokers"), new RegExp(`${broker.web.slice(7)} [\\d.]+ [\\d.]+ MiB of [\\d.]+ .iB [\\d.]+ .iB of [\\d.]+ .iB 1 `));
    await tab.go("topic", { topic: "missing" });
    await tab.shows("[role=alert]", "not found");
    assert.ok(!(await admin("GET", TOPICS)).join().includes("missing"));
  });

  it("decodes what the Java client wrote with each schema type", async () => {
    for (const [topic, expected] of Object.entries(DECODABLE)) {
      const codec = codecOf(await admin("GET", `schemas/public/default/${topic}/schema`));
      const [{ payload, key }] = (await admin("GET", `/hulse/peek/${TOPICS}/${topic}`)).entries[0].messages;
      const bytes = Uint8Array.from(Buffer.from(payload, "base64"));
      const value = codec.decode(bytes, key && Buffer.from(key, "base64"));
      const text = typeof value === "string" ? value : stringify(value, false);
      assert.equal(topic === "json" ? text.slice(0, expected.length) : text, expected);
      if (topic in ENCODABLE) assert.equal(toHex(codec.encode(expected)), toHex(bytes), topic);
    }
    for (const topic of ["avro", "protobuf-native", "kv-separated"]) {
      await tab.go("topic", { topic });
      await tab.shows(".preview", DECODABLE[topic].slice(0, 150));
    }
    for (const codec of ["none", "lz4", "zlib", "zstd", "snappy"]) {
      const [entry] = (await admin("GET", `/hulse/peek/${TOPICS}/batch-${codec}`)).entries;
      assert.equal(entry.compression, codec.toUpperCase());
      assert.deepEqual(entry.messages.map(({ key, payload, properties }) => [key, payload, properties.n]),
        [["日0", base64("v".repeat(codec === "none" ? 1 : 5000)), "0"], ["日1", base64("v"), "1"], ["日2", null, "2"]]);
    }
    await tab.go("topic", { topic: "batch-zstd" });
    await tab.shows(".message", /:0:-1:2 \S+ 日2 null .*:0:-1:1 \S+ 日1 v .*:0:-1:0 \S+ 日0 v{200}/);
  });

  it("stops decoding payloads that would never end", () => {
    const avro = (schema) => codecOf({ type: "AVRO", data: JSON.stringify(schema), properties: {} });
    const endless = Uint8Array.of(0xfe, 0xff, 0xff, 0xff, 0xff, 0x7f);
    assert.throws(() => avro({ type: "array", items: "null" }).decode(endless), /more than 200000 parts/);
    assert.throws(() => avro({ type: "record", name: "R", fields: [{ name: "r", type: "R" }] }).decode(endless), /nested/);
    assert.throws(() => avro("string").decode(endless), /end within/);
    assert.throws(() => avro("Missing").decode(endless), /does not define/);
  });

  it("encodes whole numbers in any notation, and Avro's own JSON for a union", () => {
    const encode = (schema, text) => toHex(codecOf({ type: "AVRO", data: JSON.stringify(schema), properties: {} }).encode(text));
    const record = { type: "record", name: "R", namespace: "n", fields: [{ name: "a", type: "int" }] };
    for (const text of ["5.0", "0.5e1", "500E-2"]) assert.equal(encode("long", text), "0a");
    assert.equal(encode("long", "9007199254740993.0"), encode("long", "9007199254740993"));
    assert.throws(() => encode("long", "5.5"), /an integer/);
    assert.equal(encode(["long", "double"], "5.0"), "020000000000001440");
    assert.equal(encode(["null", "int"], '{"int": 7}'), "020e");
    assert.equal(encode(["null", record], '{"n.R": {"a": 7}}'), "020e");
    assert.throws(() => encode(["null", "int"], '{"long": 7}'), /an integer/);
  });

  it("reads a definition with comments", () => {
    const commented = codecOf({ type: "AVRO", data: '// "a\n{/* b */ "type": "int", "doc": "//"}', properties: {} });
    assert.equal(commented.decode(Uint8Array.of(4)), 2n);
  });

  it("publishes by schema after a confirmation", async () => {
    const stored = async () => (await admin("GET", `/hulse/peek/${TOPICS}/avro`)).entries;
    await tab.go("topic", { topic: "avro" });
    await tab.press("Publish…");
    await tab.field("Value").fill(ORDER.replace("PAID", "LOST"));
    await tab.press("Review");
    await tab.shows("dialog [role=alert]", 'state: Expected one of OPEN, PAID, not "LOST".');
    await tab.field("Value").fill(ORDER);
    await tab.field("Key").fill("key");
    await tab.field("Properties").fill("a=b=c");
    await tab.screenshot("publish");
    await tab.press("Review");
    await tab.shows("dialog", "It cannot be taken back.");
    assert.equal((await stored()).length, 1);
    await tab.press("Publish");
    await tab.shows("#notice", /Published as \d+:1/);
    await tab.shows(".message .key", "key");
    const [java, ours] = await stored();
    assert.equal(ours.schemaVersion, 0);
    assert.deepEqual(ours.messages, [{ ...java.messages[0], key: "key", properties: { a: "b=c" } }]);

    await admin("POST", `/hulse/publish/${TOPICS}/avro`, { payload: base64("\x7f"), schemaVersion: 0 });
    await tab.press("Refresh");
    await tab.shows(".message", "not decoded");
    await tab.page.locator(".message summary").first().click();
    await tab.shows(".message", "The payload cannot be decoded as AVRO, version 0");
    await tab.page.locator(".message summary").nth(1).click();
    await tab.screenshot("topic");
  });

  it("shows a subscription's consumers, permits, ack holes, reason and live charts", async () => {
    await fillTopic("orders", "billing", 12);
    const consumer = await client(broker);
    await consumer.call('SUBSCRIBE topic="orders" subscription="billing" subType=Shared consumer_id=1 request_id=1 consumer_name="worker-1"', "SUCCESS");
    consumer.send("FLOW consumer_id=1 messagePermits=8");
    let ledger;
    for (let index = 0; index < 8; index++) ledger = (await consumer.expect("MESSAGE")).get("message_id").get("ledgerId");
    const ids = [0, 3, 5, 6].map((entry) => `{ledgerId=${ledger} entryId=${entry}}`).join(" ");
    await consumer.call(`ACK consumer_id=1 ack_type=Individual message_id=[${ids}] request_id=2`, "ACK_RESPONSE");

    await tab.go("topic", { topic: "orders" });
    await tab.shows(tab.region("Subscriptions"), /billing Shared 1 8 4 /);
    await tab.page.getByRole("link", { name: "billing" }).click();
    await tab.shows(tab.region("Consumers"), /worker-1no permits \S+ console-test 0 4 8/);
    await tab.shows(tab.region("Ack holes"), `${ledger}:1 ${ledger}:2 2 ${ledger}:4 ${ledger}:4 1 2 holes.`);
    await tab.shows(tab.region("Why"), `${ledger}:1 delivered`);
    await tab.field("Message to explain").fill(`${ledger}:8`);
    await tab.page.keyboard.press("Enter");
    await tab.shows(tab.region("Why"), `${ledger}:8 no-permits`);
    await tab.shows(tab.region("Lag in messages"), "Deliverable 4 In flight 4");
    await tab.shows(".message .key", "k1 k2 k4 k7 k8 k9 k10 k11");
    await tab.screenshot("subscription");

    // The charts follow without a reload, and the focus stays.
    const link = tab.page.locator(".trail a").last();
    await link.focus();
    await eventually(async () => {
      await admin("POST", `/hulse/publish/${TOPICS}/orders`, { payload: "" });
      assert.doesNotMatch(await tab.region("Messages per second").innerText(), /Published\s+[0–]\s/);
    });
    await tab.shows(tab.region("Lag in messages"), /Deliverable (?!4 )\d+/);
    assert.match(await tab.region("Lag in messages").locator(".line").first().getAttribute("d"), /^M.+[LM]/);
    assert.ok(await link.evaluate((element) => element === document.activeElement));
    consumer.close();
  });

  it("pauses and resumes, skips one message, and releases", async () => {
    await fillTopic("control", "s", 3);
    await tab.go("subscription", { topic: "control", subscription: "s" });
    const { ledgerId, entryId } = await admin("GET", `${TOPICS}/control/lastMessageId`);
    const change = async (verb, notice, fill) => {
      await tab.press(fill ? `${verb}…` : `${verb} delivery…`);
      await fill?.();
      if (fill) await tab.press("Review");
      await tab.page.getByRole("dialog").getByRole("button", { name: verb, exact: true }).click();
      await tab.shows("#notice", notice);
    };
    await tab.press("Stop updates");
    await change("Pause", "Paused s.");
    await tab.press("Start updates");
    await tab.shows("main", "the subscription is paused");
    await tab.screenshot("paused");
    await change("Resume", "Resumed s.");
    await change("Skip", `Skipped message ${ledgerId}:${entryId}`, async () => {
      await tab.field("What to skip").selectOption("id");
      await tab.field("Message id").fill(`${ledgerId}:${entryId}`);
    });
    assert.equal(await backlog("control"), 2);
    await change("Release", "Released all", () => tab.field("What to release").selectOption("all"));
  });

  it("skips and resets only after a confirmation, by keyboard", async () => {
    await fillTopic("cursor", "s", 12);
    await tab.go("subscription", { topic: "cursor", subscription: "s" });
    const keys = async (...names) => {
      for (const name of names) await tab.page.keyboard.press(name);
    };
    await tab.page.getByRole("button", { name: "Skip…" }).focus();
    // On the summary, Enter goes back.
    await keys("Enter", "Tab", "2", "Enter");
    await tab.shows("dialog", "Change Skip 2 entries");
    await tab.screenshot("confirmation");
    await keys("Enter", "Escape");
    await tab.page.locator("dialog").waitFor({ state: "detached" });
    assert.equal(await backlog("cursor"), 12);
    await keys("Enter", "Tab", "2", "Enter", "Shift+Tab", "Enter");
    await tab.shows("#notice", "Skipped 2 entries");
    assert.equal(await backlog("cursor"), 10);

    const reset = async (choice, input, text, notice) => {
      await tab.press("Reset…");
      await tab.field("Reset to").selectOption(choice);
      if (input) await tab.field(input).fill(text);
      await tab.press("Review");
      await tab.press("Reset");
      await tab.shows("#notice", notice);
    };
    const { entries } = await admin("GET", `/hulse/peek/${TOPICS}/cursor`);
    await reset("id", "Message id", entries[9].id, `to message ${entries[9].id}`);
    assert.equal(await backlog("cursor"), 3);
    await reset("time", "Time (UTC)", "2020-01-01T00:00", "to 2020-01-01T00:00:00.000Z");
    assert.equal(await backlog("cursor"), 12);

    await tab.go("topic", { topic: "cursor" });
    await tab.shows(".message .key", /^k11 .* k2$/);
    await tab.press("More messages");
    await tab.shows(".message .key", /^k11 .* k2 k1 k0$/);

    await admin("PUT", `${TOPICS}/wide/partitions`, 3);
    await fillTopic("wide", "s", 6);
    await tab.go("topic", { topic: "wide" });
    await tab.shows(tab.region("Partitions"), /wide-partition-2 \S+ 2 2/);
    await tab.screenshot("partitioned");
    await tab.go("subscription", { topic: "wide", subscription: "s" });
    await tab.shows(tab.region("Ack holes"), "wide-partition-2");
    // The open page does not know of the new partition.
    await admin("POST", `${TOPICS}/wide/partitions`, 4);
    await admin("POST", `/hulse/publish/${TOPICS}/wide-partition-3`, { payload: base64("late") });
    await reset("latest", "", "", "to the end");
    assert.equal(await backlog("wide", "partitioned-stats"), 0);
    await reset("earliest", "", "", "to the earliest");
    assert.equal(await backlog("wide", "partitioned-stats"), 7);
  });

  it("shows message ids that the command line and its own fields take", async () => {
    await admin("PUT", `${TOPICS}/ids/partitions`, 2);
    const app = await client(broker);
    const batch = JAVA_LINES[JAVA_LINES.findIndex((line) => line.includes("batch-none")) + 1];
    for (const [producer, [topic, part]] of [["plain-ids", "plain-ids"], ["ids", "ids-partition-1"]].entries()) {
      await admin("PUT", `${TOPICS}/${topic}/subscription/s`);
      await app.call(`PRODUCER topic="${part}" producer_id=${producer} request_id=1`, "PRODUCER_SUCCESS");
      await app.call(batch.replace(/.* C SEND producer_id=\d+/, `SEND producer_id=${producer}`), "SEND_RECEIPT");
      await tab.go("topic", { topic: part });
      await tab.press("Publish…");
      await tab.confirm("Publish", "Published as");
      const notice = await tab.page.locator("#notice").innerText();
      await tab.go("topic", { topic });
      await tab.shows(".message .key", "日0");
      const ids = await tab.page.locator(".message summary > :first-child").allInnerTexts();
      assert.equal(notice, `Published as ${ids[0]}.`);
      const hulse = (...args) => execFileSync(process.env.HULSE, [...args, "--url", broker.web], { encoding: "utf8" });
      const acknowledged = () => ids.map((id) => /\backnowledged\b/.test(hulse("why", topic, "s", id)));
      hulse("subscriptions", "skip", topic, "s", "--yes", "--message-id", ids[0]);
      await tab.screenshot(topic);

      await tab.go("subscription", { topic, subscription: "s" });
      await tab.press("Skip…");
      await tab.field("What to skip").selectOption("id");
      await tab.field("Message id").fill(ids[2].replace(/:\d+$/, ""));
      await tab.press("Review");
      await tab.press("Skip");
      await tab.shows("dialog [role=alert]", "is a batch of 3 messages, and the id has no batch index");
      await tab.press("Back");
      await tab.field("Message id").fill(ids[2]);
      await tab.confirm("Skip", `Skipped message ${ids[2]}`);
      assert.deepEqual(acknowledged(), [true, false, true, false]);

      await tab.go("topic", { topic });
      if (topic !== part) await tab.field("Partition").selectOption("Partition 1");
      await tab.field("Start at").fill(ids[1]);
      await tab.press("Refresh");
      await tab.shows(".message", new RegExp(`^${ids[1]} `));
      await tab.go("subscription", { topic: part, subscription: "s" });
      await tab.shows(tab.region("Ack holes"), `Last entry ${ids[0]} `);
      await tab.press("Reset…");
      await tab.field("Reset to").selectOption("id");
      await tab.field("Message id").fill(ids[2]);
      await tab.confirm("Reset", `to message ${ids[2]}`);
      assert.deepEqual(acknowledged(), [false, false, false, true]);
    }
    app.close();
  });

  it("keeps users' text as text, and addresses only the named topic", async () => {
    const markup = `<img src=x onerror=alert(1)><script>alert(2)<\\script>"'&amp;+%41#?`;
    await admin("PUT", "namespaces/public/names");
    const path = `persistent/public/names/${encodeURIComponent(markup)}`;
    const consumer = await client(broker);
    const [topic, quoted] = [`persistent://public/names/${markup}`, JSON.stringify(markup)];
    const subscriptions = [markup, "%2E%2E", "__proto__", "a/b c"];
    for (const [id, name] of subscriptions.entries()) {
      const fields = `subscription=${JSON.stringify(name)} subType=Shared consumer_id=${id} request_id=${id} consumer_name=${quoted}`;
      await consumer.call(`SUBSCRIBE topic=${JSON.stringify(topic)} ${fields}`, "SUCCESS");
    }
    await admin("POST", `/hulse/publish/${path}`, { payload: base64(`${markup}\u202e`), key: markup, properties: { [markup]: markup } });
    const hasNoMarkup = async () => assert.equal(await tab.page.locator("main :is(img, script), #notice *").count(), 0);

    await tab.go("topics", { namespace: "public/names" });
    await tab.page.getByRole("link", { name: markup }).click();
    await tab.shows(tab.region("Subscriptions"), markup);
    await tab.page.locator(".message summary").click();
    await tab.shows(".detail", `${markup}\\u202e Key ${markup} Properties ${markup}=${markup}`);
    assert.equal(await tab.page.locator("h1").innerText(), markup);
    await hasNoMarkup();
    await tab.screenshot("text");
    for (const [index, subscription] of subscriptions.entries()) {
      await tab.go("subscription", { topic, subscription });
      await tab.shows(tab.region("Consumers"), markup);
      await tab.shows(tab.region("Ack holes"), "There are no holes");
      await tab.press("Skip…");
      await tab.press("Review");
      await hasNoMarkup();
      await tab.press("Skip");
      await tab.shows("#notice", `Skipped 1 entry of ${subscription}.`);
      await hasNoMarkup();
      const all = new Map(Object.entries((await admin("GET", `${path}/stats`)).subscriptions));
      assert.deepEqual(subscriptions.map((name) => all.get(name).msgBacklog), subscriptions.map((_, at) => Number(at > index)));
    }
    await tab.go("topic", { topic: "public/names/.." });
    await tab.shows("[role=alert]", "cannot put the name '..' in a URL");
    consumer.close();
  });

  it("pages and filters 100,000 topics, and fetches statistics only for the rows shown", async () => {
    await admin("PUT", "namespaces/public/many");
    await admin("PUT", "persistent/public/many/t-54321");
    await admin("PUT", "non-persistent/public/many/volatile/partitions", 2);
    // `console-bench` creates them all.
    const names = Array.from({ length: 100_000 }, (_, index) => `persistent://public/many/t-${String(index).padStart(5, "0")}`);
    await tab.page.route((url) => url.pathname === "/admin/v2/persistent/public/many", (route) => route.fulfill({ json: names }));
    await tab.go("topics", { namespace: "public/many" });
    await tab.shows(tab.region("Topics"), "100,001 topics, page 1 of 4,001");
    await tab.press("Next");
    await tab.shows("tbody tr:last-child", "t-00049 Topic persistent://public/many/t-00049 not found");
    assert.equal(await tab.page.locator("tbody tr").count(), 25);
    await tab.field("Filter").fill("T-543 21");
    await tab.shows("tbody", /^t-54321 [\d–]+ [\d–]+ 0 0 0 0 B$/);
    await tab.field("Filter").fill("vola");
    await tab.shows("tbody", /^volatilepartitionednon-persistent [\d–]+ /);
    const asked = tab.requests.map((request) => /many\/t-(\d+)\/stats/.exec(request.url())?.[1]).filter(Boolean);
    assert.deepEqual([...new Set(asked.filter((number) => number >= 50))], ["54321"]);
    await tab.page.getByRole("link", { name: "volatile" }).click();
    await tab.press("Publish…");
    await tab.press("Review");
    await tab.press("Publish");
    await tab.shows("#notice", "Published in partition");
    await tab.page.unrouteAll();
  });

  it("keeps the filter in the URL, but not over the user's step to another page", async () => {
    await tab.go("topics", { namespace: "public/default" });
    await tab.field("Filter").fill("a");
    assert.match(tab.page.url(), /filter=a$/);
    // The list is drawn again between the change of the URL and its event, as when a response arrives then.
    await tab.field("Filter").evaluate((filter) => {
      filter.ownerDocument.location.hash = "#/tenants";
      filter.dispatchEvent(new Event("input"));
    });
    await tab.shows("h1", "Tenants");
  });

  it("rebuilds the exact bytes of recorded frames", async () => {
    const path = join(scratch, "recording.txt");
    const recorder = await start(["record", "--listen", "127.0.0.1:0", "--to", `pulsar://127.0.0.1:${broker.port}`, "--file", path]);
    const peer = await client({ ...broker, port: recorder.port });
    await peer.call('GET_SCHEMA topic="kv-inline" request_id=-1', "GET_SCHEMA_RESPONSE");
    await peer.call('SUBSCRIBE topic="batch-none" subscription="r" subType=Shared consumer_id=1 request_id=1 initialPosition=Earliest', "SUCCESS");
    await peer.call("FLOW consumer_id=1 messagePermits=9", "MESSAGE");
    await peer.call("CONSUMER_STATS consumer_id=1 request_id=2", "CONSUMER_STATS_RESPONSE");
    const protocol = await protocolOf(broker.web);
    await eventually(() => {
      const lines = readFileSync(path, "utf8").split("\n").flatMap((line) => /^\d+ +\d+ B (.*)/.exec(line)?.[1] ?? []);
      assert.deepEqual(lines.map((line) => toHex(frameOf(protocol, line))), peer.frames.map((frame) => toHex(frame)));
    });
    peer.close();
    await recorder.stop();
    for (const line of JAVA_LINES.filter((one) => one.includes(" C SEND "))) {
      const parts = entryParts(protocol, parseFields(tailOf(line)).entry);
      assert.deepEqual([parts[0].meaning, parts.at(-1).name], ["valid", "Payload"]);
    }
  });

  it("shows a recording as a timeline with each frame's fields and bytes", async () => {
    const recorded = readFileSync(new URL("../../../conversations/recorded/java-4.0-batches_and_partial_acks.txt", import.meta.url), "utf8");
    const lines = recorded.trimEnd().split("\n");
    const send = lines.findIndex((line) => line.includes(" C SEND ")) + 1;
    const more = [lines[send - 1].replace(/..$/, "ff"), "9000 2 C! 3c623e", '9001 2 B ERROR request_id=1 error=UnknownError message="<img src=x>"', "nonsense"];
    await tab.go("recording");
    await tab.field("Recording file").setInputFiles(file("empty.txt", "{}"));
    await tab.shows("[role=alert]", "empty.txt is not a recording");
    const sent = tab.requests.length;
    await tab.field("Recording file").setInputFiles(file("r.txt", [...lines, ...more].join("\r\n")));
    await tab.shows(".warning", `Left out 1 line that cannot be read, such as line ${lines.length + 4}.`);
    await tab.field("Command").selectOption("SEND");
    const frame = tab.region("Frame");
    await tab.shows(frame, /^SEND Line \d+, connection 2, .* from the client .* num_messages 50 .* 08 06 32 08 08 00 10 00 18 32 30 31 .*CRC32C valid/);
    await tab.shows(frame, /producer_name "standalone-\d+-0".*a batch of 50.*"payload": "m49"/);
    await tab.field("Go to line").fill(String(lines.length + 1));
    await tab.page.keyboard.press("Enter");
    await tab.shows(frame, "CRC32C invalid");
    await tab.page.keyboard.press("ArrowDown");
    await tab.shows(frame, "not a valid frame. 000000 3c 62 3e <b>");
    await tab.page.keyboard.press("End");
    await tab.shows(frame, 'message "<img src=x>"');
    assert.equal(await tab.page.locator("main img").count(), 0);

    const findings = [{ kind: "bad-checksum", connection: 2, text: "an entry is damaged", frames: [{ line: send }] }];
    await tab.field("Explain report (optional)").setInputFiles(file("report.json", JSON.stringify({ findings })));
    await tab.press(`Line ${send}`);
    await tab.shows('.frames [aria-current="true"]', "SEND bad-checksum");
    assert.equal(tab.requests.length, sent);
    await tab.press("Theme");
    assert.equal(await tab.page.locator("body").evaluate((body) => getComputedStyle(body).backgroundColor), "rgb(15, 19, 26)");
    await tab.press("Theme");
    await tab.screenshot("recording");
  });

  it("names the transaction that holds a topic back, and aborts it", async () => {
    await fillTopic("held", "s", 1);
    const [app, ids] = [await client(broker), []];
    await app.call('PRODUCER topic="held" producer_id=1 request_id=1', "PRODUCER_SUCCESS");
    while (ids.length < 2) {
      ids.push(stringify((await app.call("NEW_TXN request_id=2 tc_id=0 txn_ttl_millis=600000", "NEW_TXN_RESPONSE")).get("txnid_least_bits")));
      const id = `txnid_most_bits=0 txnid_least_bits=${ids.at(-1)}`;
      await app.call(`ADD_PARTITION_TO_TXN request_id=3 ${id} partitions=["held"]`, "ADD_PARTITION_TO_TXN_RESPONSE");
      await app.call(`SEND producer_id=1 sequence_id=0 ${id} + 0e01624d0a43000000080a0170100018e8076d30`, "SEND_RECEIPT");
    }
    await admin("POST", `/hulse/publish/${TOPICS}/held`, { payload: base64("plain") });
    await tab.go("subscription", { topic: "held", subscription: "s" });
    await tab.shows(tab.region("Held back by a transaction"), `(0,${ids[0]})`);
    await tab.go("topic", { topic: "held" });
    for (const [id, marks] of [[ids[0], /held-back.*open.*open/], [ids[1], /held-back.*open.*aborted/]]) {
      await tab.shows(tab.region("Held back by a transaction"), `(0,${id})`);
      await tab.press("Refresh");
      await tab.shows(tab.region("Messages"), marks);
      await tab.press("Abort…");
      await tab.shows("dialog", `Abort transaction (0,${id})?`);
      await tab.screenshot("transaction");
      await tab.press("Abort");
    }
    await tab.region("Held back by a transaction").waitFor({ state: "detached" });
    assert.equal(await backlog("held"), 2);
    app.close();
  });
});

describe("dead letters", { timeout: 500_000 }, () => {
  const DELIVERIES = "hulse.dead-letter.max-deliveries";
  let broker, admin, tab;

  const properties = (topic, value) => admin(value ? "PUT" : "GET", `${TOPICS}/${topic}/subscription/s/properties`, value);
  const publish = (topic, key) => admin("POST", `/hulse/publish/${TOPICS}/${topic}`, { payload: base64(`value of ${key}`), key });
  const waiting = async (topic) => (await admin("GET", `/hulse/control/${TOPICS}/${topic}/subscription/s/dead-letters`)).waiting;
  const listsKeys = (pattern) => tab.shows(tab.region("Dead letters").locator(".key"), pattern);
  const hasBacklog = (pattern) => eventually(async () => {
    const { entries } = await admin("GET", `/hulse/peek/${TOPICS}/orders/subscription/s?count=100`);
    assert.match(entries.map(({ messages }) => messages[0].key).join(" "), pattern);
  });

  before(async () => {
    broker = await startBroker();
    admin = rest(broker.web);
    tab = await openTab(browser, broker.web);
  });
  afterEach(() => tab.check());
  after(() => broker.stop());

  it("edits the policy, and keeps each partition's other properties", async () => {
    await admin("PUT", `${TOPICS}/policy/partitions`, 2);
    await admin("PUT", `${TOPICS}/policy/subscription/s`);
    const others = [{ team: "a", ["__proto__"]: "kept" }, { team: "b", "hulse.filter": "properties.region == 'eu'" }];
    for (const [index, some] of others.entries()) await properties(`policy-partition-${index}`, some);
    await admin("POST", `/hulse/control/${TOPICS}/policy/subscription/s/pause`);
    const stores = async (policy) => {
      for (const [index, some] of others.entries()) assert.deepEqual(await properties(`policy-partition-${index}`), { ...some, ...policy });
    };
    await tab.go("subscription", { topic: "policy", subscription: "s" });
    await tab.shows(tab.region("Retry policy"), "Maximum deliveries Unlimited First backoff None");
    await tab.press("Edit policy…");
    await tab.field("First backoff").fill("1500");
    await tab.press("Review");
    await tab.shows("dialog [role=alert]", "'1500' is not a valid first backoff: expected a number with d, h, m, s, ms.");
    await tab.field("First backoff").fill("1.5s");
    await tab.field("Count lost connections").selectOption("Yes");
    await tab.press("Review");
    await tab.press("Save");
    await tab.shows("dialog [role=alert]", `need ${DELIVERIES}`);
    await stores({});
    await tab.press("Back");
    await tab.field("Maximum deliveries").fill("3");
    await tab.screenshot("retry-policy");
    await tab.confirm("Save", "Saved the retry policy of s.");
    await stores({ [DELIVERIES]: "3", "hulse.dead-letter.count-lost-connections": "true", "hulse.redelivery.backoff-ms": "1500" });
    await tab.shows(tab.region("Retry policy"), "Maximum deliveries 3 Dead-letter topic policy-s-DLQ Initial subscription None "
      + "Count lost connections Yes First backoff 1500ms Longest backoff 10m");

    await tab.press("Edit policy…");
    await tab.field("Maximum deliveries").fill("");
    await tab.field("Count lost connections").selectOption("No");
    // The open page does not know of the new partition, which gets a copy of the first one's properties.
    await admin("POST", `${TOPICS}/policy/partitions`, 3);
    others.push(others[0]);
    await tab.confirm("Save", "Saved");
    await stores({ "hulse.redelivery.backoff-ms": "1500" });
    assert.ok((await admin("GET", `${TOPICS}/policy/partitioned-stats`)).subscriptions.s.paused);
    await tab.shows(tab.region("Dead letters"), "No dead letters wait");
    assert.ok(!(await admin("GET", TOPICS)).join().includes("DLQ"));
  });

  it("counts them wherever the subscription is shown, and once for all partitions", async () => {
    await admin("PUT", `${TOPICS}/wide/partitions`, 2);
    await admin("PUT", `${TOPICS}/wide/subscription/s`);
    await properties("wide", { [DELIVERIES]: "1" });
    for (const [topic, keys] of [["wide-partition-0", ["a", "b"]], ["wide-partition-1", ["c"]]]) {
      for (const key of keys) await publish(topic, key);
      await rejectMessages(broker, { topic, count: keys.length });
    }
    const figures = String.raw`3 [\d.]+ new/s, oldest \d+ s`;
    await tab.go("overview");
    await tab.shows(tab.region("Subscriptions"), new RegExp(`s wide 0 – [\\d.]+ 0 ${figures}`));
    await tab.shows(tab.region("Problems"), /dead letter/);
    await tab.screenshot("dead-letters-overview");
    await tab.go("topic", { topic: "wide" });
    await tab.shows(tab.region("Subscriptions"), new RegExp(`${figures}$`));
    await tab.screenshot("dead-letters-topic");
    await tab.go("subscription", { topic: "wide-partition-1", subscription: "s" });
    await tab.page.getByRole("link", { name: "the whole subscription" }).click();
    await listsKeys(/^a b c$/);
    await tab.shows(".tiles", new RegExp(`Dead letters ${figures}`));
  });

  it("decodes them, with their attempts and last consumer as text", async () => {
    const consumer = "<img src=x onerror=alert(1)>";
    const java = await client(broker);
    const first = JAVA_LINES.findIndex((line) => /PRODUCER .*\bavro"/.test(line));
    const [producer, send] = JAVA_LINES.slice(first).map((line) => line.slice(line.indexOf(" C ") + 3));
    await java.call(producer, "PRODUCER_SUCCESS");
    await admin("PUT", `${TOPICS}/avro/subscription/s`);
    await properties("avro", { [DELIVERIES]: "2" });
    await java.call(send, "SEND_RECEIPT");
    java.close();
    const [{ id }] = (await admin("GET", `/hulse/peek/${TOPICS}/avro`)).entries;
    await tab.go("subscription", { topic: "avro", subscription: "s" });
    await tab.shows(tab.region("Dead letters"), "No dead letters wait");
    await rejectMessages(broker, { topic: "avro", consumer, count: 1, deliveries: 2 });
    await tab.shows(".dead-letter", `2 attempts · last consumer ${consumer} · moved `);
    await tab.shows(".dead-letter", `was ${id}`);
    await tab.page.locator(".dead-letter summary").click();
    await tab.shows(".dead-letter .preview", ORDER.slice(0, 150));
    await tab.shows(".dead-letter .detail", "Schema AVRO, version 0");
    assert.equal(await tab.page.locator("main img").count(), 0);

    // What is unfolded stays so while others arrive.
    await publish("avro", "later");
    await rejectMessages(broker, { topic: "avro", count: 1, deliveries: 2 });
    await listsKeys("later");
    assert.equal(await tab.page.locator(".dead-letter details[open]").count(), 1);
    await tab.screenshot("dead-letters-decoded");
  });

  it("returns and discards one, some or all, after a dry run", async () => {
    await admin("PUT", `${TOPICS}/orders/subscription/s`);
    await properties("orders", { [DELIVERIES]: "1" });
    for (let index = 0; index < 12; index++) await publish("orders", `k${index}`);
    await rejectMessages(broker, { topic: "orders", count: 12 });
    await tab.go("subscription", { topic: "orders", subscription: "s" });
    await tab.shows(tab.region("Dead letters"), /12 dead letters wait in orders-s-DLQ, the oldest for \d+ s\. The first 10 are shown\./);
    await tab.screenshot("dead-letters");
    await tab.press("More dead letters");
    await listsKeys(/^k0 .* k11$/);
    const ids = await tab.page.locator(".dead-letter .id").allInnerTexts();

    await tab.press(`Discard ${ids[1]}`);
    await tab.shows("dialog", `Discard dead letter ${ids[1]}`);
    await tab.press("Cancel");
    await tab.press(`Redrive ${ids[3]}`);
    await tab.shows("dialog", "Dry run Found 1 dead letter.");
    assert.equal(await waiting("orders"), 12);
    await tab.press("Redrive");
    await tab.shows("#notice", "Returning 1 dead letter to s.");
    await hasBacklog(/^k3$/);
    await tab.press(`Discard ${ids[1]}`);
    await tab.press("Discard");
    await tab.shows("#notice", "Discarded 1 dead letter of s.");
    await listsKeys(/^k0 k2 k4 /);

    await tab.press("Redrive…");
    await tab.field("Which dead letters").selectOption("one");
    await tab.field("Message id").fill(ids[1]);
    await tab.press("Review");
    await tab.shows("dialog [role=alert]", /dead letter/);
    await tab.field("Which dead letters").selectOption("oldest");
    await tab.field("At most").fill("3");
    await tab.field("Messages per second").fill("50");
    await tab.screenshot("redrive-form");
    await tab.press("Review");
    await tab.shows("dialog", "Found 3 dead letters. Nothing has changed yet. Rate At most 50 messages a second");
    await tab.screenshot("redrive");
    await tab.press("Redrive");
    await hasBacklog(/^k3 k0 k2 k4$/);
    assert.match(tab.requests.findLast((request) => request.method() === "POST").url(), /redrive\?limit=3&rate=50$/);
    await listsKeys(/^k5 /);

    await tab.press("Discard…");
    await tab.field("Which dead letters").selectOption("one");
    await tab.field("Message id").fill(ids[6]);
    await tab.confirm("Discard", "Discarded 1 dead letter");
    await tab.press("Redrive…");
    await tab.confirm("Redrive", "Returning 6 dead letters to s.");
    await hasBacklog(/^k3 k0 k2 k4 k5 k7 k8 k9 k10 k11$/);
    await tab.shows(tab.region("Dead letters"), "No dead letters wait");
  });

  it("discards no dead letter that arrived after the dry run", async () => {
    await admin("PUT", `${TOPICS}/late/subscription/s`);
    await properties("late", { [DELIVERIES]: "1" });
    const fail = (key) => publish("late", key).then(() => rejectMessages(broker, { topic: "late", count: 1 }));
    await fail("seen");
    await tab.go("subscription", { topic: "late", subscription: "s" });
    await tab.press("Discard…");
    await tab.press("Review");
    await tab.shows("dialog", "Found 1 dead letter.");
    await tab.screenshot("discard");
    await fail("unseen");
    await eventually(async () => assert.equal(await waiting("late"), 2));
    await tab.press("Discard");
    await tab.shows("#notice", "Discarded 1 dead letter");
    await listsKeys(/^unseen$/);
  });

  it("lists and returns those in a client's own partitioned topic", async () => {
    const from = "failed&limit=1#+";
    const path = `${TOPICS}/${encodeURIComponent(from)}`;
    await admin("PUT", `${TOPICS}/own/subscription/s`);
    await admin("PUT", `${path}/partitions`, 2);
    for (const [index, key] of ["first", "second"].entries()) {
      const origin = { REAL_TOPIC: "persistent://public/default/own", REAL_SUBSCRIPTION: "s" };
      await admin("POST", `/hulse/publish/${path}-partition-${index}`, { payload: base64(key), key, properties: origin });
    }
    await tab.go("subscription", { topic: "own", subscription: "s" });
    const show = async (name) => {
      await tab.field("Another dead-letter topic").fill(name);
      await tab.press("Show");
    };
    await show("own");
    await tab.shows(tab.region("Dead letters").getByRole("alert"), "cannot be the dead-letter topic");
    await show(from);
    await listsKeys(/^first second$/);
    await tab.shows(".dead-letter", "Attempts unknown · last consumer unknown");
    await tab.page.locator(".dead-letter").last().getByRole("button", { name: "Redrive" }).click();
    await tab.press("Redrive");
    await listsKeys(/^first$/);
    await tab.press("Redrive…");
    await tab.confirm("Redrive", "Returning 1 dead letter to s.");
    await eventually(async () => assert.equal((await admin("GET", `${TOPICS}/own/stats`)).subscriptions.s.msgBacklog, 2));
  });
});

describe("with authentication and authorization", { timeout: 500_000 }, () => {
  const key = randomBytes(32);
  const tokenOf = (sub, secret = key) => {
    const signed = [{ alg: "HS256" }, { sub }].map((part) => Buffer.from(JSON.stringify(part)).toString("base64url")).join(".");
    return `${signed}.${createHmac("sha256", secret).update(signed).digest("base64url")}`;
  };
  let broker, admin, tab;

  async function signIn(token) {
    await tab.field("Token").fill(token);
    await tab.press("Sign in with token");
  }

  before(async () => {
    const provider = "org.apache.pulsar.broker.authentication.AuthenticationProvider";
    broker = await startBroker([
      "authenticationEnabled=true",
      `authenticationProviders=${provider}Token,${provider}Basic`,
      `tokenSecretKey=data:;base64,${key.toString("base64")}`,
      // The password is `secret`.
      "basicAuthConf=data:,bob:abNANd1rDfiNc",
      "authorizationEnabled=true",
      "superUserRoles=root",
    ]);
    admin = rest(broker.web, tokenOf("root"));
    for (const tenant of ["ours", "theirs"]) {
      await admin("PUT", `tenants/${tenant}`, { adminRoles: [`${tenant}-admin`], allowedClusters: ["standalone"] });
      for (const namespace of ["a", "b"]) await admin("PUT", `namespaces/${tenant}/${namespace}`);
      await admin("PUT", `persistent/${tenant}/b/t/subscription/s`);
    }
    await admin("POST", "namespaces/theirs/b/permissions/bob", ["consume"]);
    tab = await openTab(browser, broker.web);
  });
  afterEach(() => tab.check());
  after(() => broker.stop());

  it("shows a tenant's admin only that tenant", async () => {
    await tab.go("topics");
    await signIn(tokenOf("root", randomBytes(32)));
    await tab.shows("[role=alert]", "Authentication required");
    await tab.screenshot("sign-in");
    await signIn(tokenOf("ours-admin"));
    await tab.shows(tab.field("Tenant"), /^ours$/);
    await tab.shows(tab.field("Namespace"), /^ours\/a ours\/b$/);
    await tab.shows("header nav", /^Overview Topics Clients Tenants Namespaces Policies Permissions Recording$/);
    const identity = await rest(broker.web, tokenOf("ours-admin"))("GET", "/hulse/identity");
    assert.deepEqual([identity.tenants, identity.namespaces], [["ours"], ["ours/a", "ours/b"]]);
    await assert.rejects(rest(broker.web, tokenOf("ours-admin"))("GET", "/hulse/cluster"), /401/);
    await tab.page.reload();
    await tab.go("overview", { namespace: "ours/b" });
    await tab.shows(tab.region("Subscriptions"), /Dead letters s ours\/b\/t 0 – 0 0 0$/);
    assert.equal(await tab.region("Brokers").count(), 0);
    await tab.go("tenants");
    await tab.shows("main", /^Tenants Tenant Admin roles Clusters ours ours-admin standalone ?$/);
    await tab.go("policies");
    await tab.shows('tr:has-text("message-ttl")', "shown only to superusers broker");
    for (const [page, query] of [["topics", { namespace: "theirs/b" }], ["topic", { topic: "theirs/b/t" }],
      ...["overview", "clients", "policies", "permissions"].map((name) => [name, { namespace: "theirs/b" }])]) {
      await tab.go(page, query);
      await tab.shows("[role=alert]", 'Not authorized as role "ours-admin"');
    }
    assert.ok(tab.requests.every((request) => !request.url().includes(tokenOf("ours-admin"))));
    await tab.press("Sign out");
    await tab.page.reload();
    await tab.shows("h1", "Sign in");
  });

  it("lets a tenant's admin grant produce, and offers a consumer's actions only to consumers", async () => {
    await tab.go("permissions", { topic: "ours/b/t" });
    await signIn(tokenOf("ours-admin"));
    await tab.press("Grant on topic…");
    await tab.field("Role").fill("writer");
    await tab.page.getByLabel("produce").check();
    await tab.confirm("Grant", "Granted produce to writer.");
    await tab.press("Sign out");
    await tab.go("topic", { topic: "ours/b/t" });
    await signIn(tokenOf("writer"));
    await tab.shows(tab.region("Messages"), "Your role may not read these messages.");
    await tab.shows(tab.region("Lag in messages"), "s 0");
    assert.deepEqual(await tab.page.getByRole("alert").allInnerTexts(), []);
    await tab.screenshot("producer");
    await tab.shows("main .controls button", /^Publish…$/);
    const offers = async (buttons) => {
      await tab.go("subscription", { topic: "ours/b/t", subscription: "s" });
      await tab.shows("main .controls button", buttons);
    };
    await offers(/^Explain$/);
    await admin("POST", "namespaces/ours/b/permissions/writer", ["consume"]);
    await offers(/^Pause delivery… .* Delete… Explain Refresh Search Show/);
    await admin("POST", "namespaces/ours/b/permissions/subscription/s", ["other"]);
    await offers(/^Explain$/);
    await tab.press("Sign out");
  });

  it("says which grant the dead letters and their policy need, and shows the rest of the page", async () => {
    const [topic, path] = ["persistent://ours/a/jobs", "persistent/ours/a/jobs"];
    await admin("PUT", `${path}/subscription/s`);
    await admin("PUT", `${path}/subscription/s/properties`, { "hulse.dead-letter.max-deliveries": "1" });
    await admin("POST", `/hulse/publish/${path}`, { payload: base64("secret") });
    await rejectMessages(broker, { topic, count: 1, token: tokenOf("root") });
    await admin("POST", `${path}/permissions/reader`, ["consume"]);
    await tab.go("subscription", { topic, subscription: "s" });
    await signIn(tokenOf("reader"));
    await tab.shows(tab.region("Dead letters"), /Your role may not read these dead letters\. .*jobs-s-DLQ/);
    await tab.shows(tab.region("Retry policy"), /Maximum deliveries 1 .* Set by root/);
    await tab.shows(tab.region("Consumers"), "No consumer is connected.");
    assert.deepEqual(await tab.page.getByRole("alert").allInnerTexts(), []);
    await tab.screenshot("dead-letters-denied");
    await tab.press("Edit policy…");
    await tab.press("Review");
    await tab.press("Save");
    await tab.shows("dialog [role=alert]", "jobs-s-DLQ");
    await tab.page.keyboard.press("Escape");

    await admin("POST", `${path}-s-DLQ/permissions/reader`, ["consume"]);
    await tab.shows(tab.region("Dead letters"), /Returning or discarding them needs the permission to produce .* secret/);
    assert.equal(await tab.page.getByRole("button", { name: "Redrive" }).count(), 0);
    await tab.press("Sign out");
  });

  it("lets a consumer with a password peek but not publish", async () => {
    await tab.go("topics");
    await tab.field("User").fill("bob");
    await tab.field("Password").fill("secret");
    await tab.press("Sign in with password");
    await tab.shows(tab.field("Namespace"), /^theirs\/b$/);
    await tab.page.getByRole("link", { name: "t", exact: true }).click();
    await tab.shows(tab.region("Messages"), "There are no messages here.");
    assert.equal(await tab.page.getByRole("button", { name: "Publish…" }).count(), 0);
    assert.equal(await tab.page.evaluate(() => JSON.stringify([{ ...sessionStorage }, { ...localStorage }, document.cookie])), '[{},{},""]');

    // As if the password had been changed.
    await tab.page.route("**/stats?*", (route) => route.continue({ headers: { ...route.request().headers(), authorization: "Basic Ym9iOng=" } }));
    await tab.shows("main", /^Sign in Authentication required/);
  });

  it("serves only its files without credentials", async () => {
    for (const [method, path, status] of [
      ["GET", "/ui/main.js", 200],
      ["GET", "/ui/..%2Fadmin%2Fv2%2Ftenants", 404],
      ["GET", "/", 200],
      ["GET", "/hulse/overview", 401],
      ["GET", "/uix", 401],
      ["POST", "/ui/main.js", 401],
      ["GET", "/hulse/identity", 401],
    ]) {
      assert.equal((await fetch(broker.web + path, { method })).status, status, path);
    }
  });
});
