// Measures the memory of an idle broker (Linux only), and the lists of `TOPICS` topics with a backlog each.

import { execFileSync } from "node:child_process";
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
    while (created < count) {
      const topic = `persistent/public/default/t-${created++}`;
      await admin("PUT", `${topic}/subscription/s`);
      await admin("POST", `/hulse/publish/${topic}`, { payload: "" });
    }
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
  await timed("its statistics", () => tab.shows("tbody tr:last-child", / 1 1 \d+ B/));
  await timed("next page", () => tab.press("Next").then(() => tab.shows("[role=status]", "page 2")));
  await timed("filter", () => tab.field("Filter").fill(`t-${count - 1}`).then(() => tab.shows("[role=status]", "1 topic,")));
  await timed("overview", () => tab.go("overview").then(() => tab.shows(tab.region("Topics"), "The first 10 of")));
  await tab.go("recording");
  for (const command of ["topics list", "topics list --json", "top"]) {
    await timed(`hulse ${command}`, () => execFileSync(process.env.HULSE, [...command.split(" "), "--url", broker.web], { stdio: "ignore" }));
  }
  tab.check();
  await Promise.all([browser.close(), broker.stop()]);
}

if (process.env.BASELINE) await measureMemory("without the console", process.env.BASELINE, []);
await measureMemory("with the console", process.env.HULSE, [...readdirSync(new URL("../web", import.meta.url)), "protocol.bin"]);
if (Number(process.env.TOPICS) > 0) await measureList(Number(process.env.TOPICS));
