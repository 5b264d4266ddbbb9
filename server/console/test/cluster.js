// The console on a running cluster. `BROKERS` has the HTTP URLs of at least two brokers.

import assert from "node:assert/strict";
import { it } from "node:test";
import { launch, openTab, rest } from "./harness.js";

const urls = process.env.BROKERS.split(" ");

it("manages a topic of another broker, and shows brokers, bundles and bookies", { timeout: 500_000 }, async (test) => {
  const admin = rest(urls[0]);
  const namespace = `public/console-${Date.now()}`;
  const topic = `${namespace}/orders`;
  await admin("PUT", `namespaces/${namespace}`);
  await admin("PUT", `persistent/${topic}/subscription/s`);
  await admin("POST", `schemas/${topic}/schema`, { type: "INT32" });
  const stats = () => admin("GET", `persistent/${topic}/stats`);
  const owner = (await stats()).ownerBroker;
  const browser = await launch();
  test.after(() => browser.close());
  const tab = await openTab(browser, urls.find((url) => !url.endsWith(owner)));

  await tab.go("topic", { topic });
  await tab.shows(".tiles", `Broker ${owner}`);
  await tab.press("Publish…");
  await tab.field("Value").fill("-42");
  await tab.press("Review");
  await tab.press("Publish");
  await tab.shows("#notice", "Published as");
  await tab.go("subscription", { topic, subscription: "s" });
  await tab.shows(tab.region("Why"), "no-consumer");
  await tab.shows(tab.region("Lag in messages"), "Deliverable 1");
  await tab.shows(tab.region("Ack holes"), "There are no holes");
  await tab.shows(".preview", /^-42$/);
  await tab.press("Skip…");
  await tab.press("Review");
  await tab.press("Skip");
  await tab.shows("#notice", "Skipped 1 entry");
  assert.equal((await stats()).subscriptions.s.msgBacklog, 0);

  await tab.go("cluster");
  for (const url of urls) await tab.shows(tab.region("Brokers"), new URL(url).host);
  await tab.shows(tab.region("Brokers"), "leader");
  await tab.shows(tab.region("Bundles"), new RegExp(`${namespace} 0x\\w+ ${owner}`));
  const { bookies } = await admin("GET", "bookies/all");
  assert.ok(bookies.length > 0);
  for (const { bookieId } of bookies) await tab.shows(tab.region("Bookies"), `${bookieId} writable`);
  await tab.screenshot("cluster");
  await tab.go("overview");
  for (const url of urls) await tab.shows(tab.region("Brokers"), new URL(url).host);
  await tab.screenshot("cluster-overview");

  await tab.go("policies", { topic });
  await tab.press("Set message-ttl");
  await tab.field("Value").fill("1h");
  await tab.press("Review");
  await tab.press("Set");
  await tab.shows('tr:has-text("message-ttl")', "1h topic");
  await tab.go("topic", { topic });
  await tab.press("Delete…");
  await tab.press("Delete");
  await tab.shows(tab.region("Topics"), "This namespace has no topics.");
  tab.check();
});
