// Measures the memory of an idle broker (Linux only), and the list of `TOPICS` topics.

import { copyFileSync, readFileSync, readdirSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { launch, openTab, rest, scratch, startBroker } from "./harness.js";

const RUNS = 5;
/** The broker returns the memory of its startup to the system when it is idle. */
const IDLE_MILLIS = 3000;

const median = (values) => values.toSorted((a, b) => a - b)[values.length >> 1];
const statusKiB = ({ pid }, field) => parseInt(readFileSync(`/proc/${pid}/status`, "utf8").split(`${field}:`)[1]);

async function measureMemory(label, binary, files) {
  // How much of a binary is resident depends on how it entered the page cache.
  const copy = join(scratch, label);
  copyFileSync(binary, copy);
  const brokers = [];
  for (let run = 0; run < RUNS; run++) brokers.push(await startBroker([], copy));
  const report = async (when) => {
    await delay(IDLE_MILLIS);
    const [resident, anonymous] = ["VmRSS", "RssAnon"].map((field) => median(brokers.map((broker) => statusKiB(broker, field))));
    console.log(`${label}, ${when}: ${resident} KiB resident, ${anonymous} KiB of it not from files (medians of ${RUNS})`);
  };
  await report("idle");
  if (files.length > 0) {
    let bytes = 0;
    for (const { web } of brokers) {
      for (const file of files) bytes += (await (await fetch(`${web}/ui/${file}`)).arrayBuffer()).byteLength;
    }
    await report(`after serving all ${Math.round(bytes / RUNS / 1024)} KiB of the console's files`);
  }
  await Promise.all(brokers.map((broker) => broker.stop()));
}

async function measureList(count) {
  const broker = await startBroker();
  const admin = rest(broker.web);
  let created = 0;
  await Promise.all(Array.from({ length: 64 }, async () => {
    while (created < count) await admin("PUT", `persistent/public/default/t-${created++}`);
  }));
  const browser = await launch();
  const tab = await openTab(browser, broker.web);
  const timed = async (what, work) => {
    const started = performance.now();
    await work();
    console.log(`${count} topics, ${what}: ${Math.round(performance.now() - started)} ms`);
  };
  await tab.go("recording");
  await timed("first page of names", () => tab.go("topics").then(() => tab.shows("tbody tr:first-child", "t-0")));
  await timed("its statistics", () => tab.shows("tbody tr:last-child", "0 B"));
  await timed("next page", () => tab.press("Next").then(() => tab.shows("[role=status]", "page 2")));
  await timed("filter", () => tab.field("Filter").fill(`t-${count - 1}`).then(() => tab.shows("[role=status]", "1 topic,")));
  tab.check();
  await Promise.all([browser.close(), broker.stop()]);
}

if (process.env.BASELINE) await measureMemory("without the console", process.env.BASELINE, []);
await measureMemory("with the console", process.env.HULSE, [...readdirSync(new URL("../web", import.meta.url)), "protocol.bin"]);
if (Number(process.env.TOPICS) > 0) await measureList(Number(process.env.TOPICS));
