// A page that uses the WebSocket API. REFERENCE is the web URL of an Apache Pulsar to run it on too.

import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { after, test } from "node:test";
import { eventually, launch, rest, startBroker } from "./harness.js";

const site = createServer((_, response) => response.setHeader("Content-Type", "text/html").end("<title>Shop</title>"));
await once(site.listen(0, "127.0.0.1"), "listening");
const origin = `http://127.0.0.1:${site.address().port}`;
const [browser, broker] = await Promise.all([launch(), startBroker([`hulse.webSocketAllowedOrigins=${origin}`])]);
const page = await browser.newPage();
after(() => Promise.all([browser.close(), broker.stop(), site.close()]));

/** Runs in the page: publishes, and returns what a consumer, a multi-topic consumer and a reader receive. */
async function roundTrip([web, name]) {
  const open = (path) => new Promise((resolve, reject) => {
    const socket = new WebSocket(`${web.replace("http", "ws")}/ws/${path}`);
    const frames = new ReadableStream({ start: (queue) => (socket.onmessage = ({ data }) => queue.enqueue(JSON.parse(data))) }).getReader();
    socket.onerror = () => reject(new Error("refused"));
    socket.onopen = () => resolve({ socket, send: (value) => socket.send(JSON.stringify(value)), next: async () => (await frames.read()).value });
  });
  const topic = `persistent/public/default/${name}`;
  const paths = [`v2/consumer/${topic}/one`, `v3/consumer/many?topics=${name}`, `v2/reader/${topic}`];
  const [producer, results] = [await open(`v2/producer/${topic}`), []];
  const receivers = await Promise.all(paths.map(open));
  // Chromium sends a message of this size in fragments.
  producer.send({ payload: btoa("x".repeat(500_000)), key: "ключ", properties: { a: "<b>" }, context: "1" });
  const receipt = await producer.next();
  for (const { socket, send, next } of receivers) {
    const { messageId, payload, key, properties } = await next();
    send({ messageId });
    const closed = new Promise((resolve) => (socket.onclose = resolve));
    socket.close(1000);
    results.push([receipt.result, atob(payload).length, key, properties, (await closed).wasClean]);
  }
  return results;
}

for (const web of [broker.web, process.env.REFERENCE].filter(Boolean)) {
  test(`a page publishes and receives on ${web === broker.web ? "Hulse" : "Apache Pulsar"}`, async () => {
    await page.goto(origin);
    assert.deepEqual(await page.evaluate(roundTrip, [web, "page"]), Array(3).fill(["ok", 500_000, "ключ", { a: "<b>" }, true]));
    await eventually(async () => {
      const { one, many } = (await rest(web)("GET", "persistent/public/default/page/stats")).subscriptions;
      assert.deepEqual([one.msgBacklog, many.msgBacklog], [0, 0]);
    });
  });
}

test("a page of another origin is refused and creates nothing", async () => {
  await page.goto(origin.replace("127.0.0.1", "localhost"));
  await assert.rejects(page.evaluate(roundTrip, [broker.web, "foreign"]), /refused/);
  assert.deepEqual(await rest(broker.web)("GET", "persistent/public/default"), ["persistent://public/default/page"]);
});
