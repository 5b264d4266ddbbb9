// Brokers, a protocol client and a browser for the tests.

import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { connect } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { setTimeout as delay } from "node:timers/promises";
import { chromium } from "playwright-core";
import { concat } from "../web/bytes.js";
import { commandParts } from "../web/frame.js";
import { messageTypes } from "../web/protobuf-schemas.js";
import { decode } from "../web/protobuf.js";
import { parseFields } from "../web/transcript.js";

const TIMEOUT_MILLIS = 60_000;

export const scratch = mkdtempSync(join(tmpdir(), "hulse-console-"));
const children = new Set();
process.on("exit", () => {
  for (const child of children) child.kill("SIGKILL");
  rmSync(scratch, { recursive: true, force: true, maxRetries: 5 });
});

/** Repeats a check until it passes. */
export async function eventually(check) {
  for (const deadline = Date.now() + TIMEOUT_MILLIS; ; await delay(50)) {
    try {
      return await check();
    } catch (error) {
      if (Date.now() > deadline) throw error;
    }
  }
}

/** Runs `hulse` and returns its first line that has a service URL. */
export async function start(args, binary = process.env.HULSE) {
  const child = spawn(binary, args, { stdio: ["ignore", "pipe", "pipe"] });
  children.add(child);
  const exited = once(child, "exit");
  const line = await new Promise((resolve, reject) => {
    const lines = [];
    for (const input of [child.stdout, child.stderr]) {
      createInterface({ input }).on("line", (text) => (/^(hulse is ready|Recording).*pulsar:/.test(text) ? resolve(text) : lines.push(text)));
    }
    exited.then(() => reject(new Error(lines.join("\n"))), reject);
  });
  const stop = (signal = "SIGKILL") => (child.kill(signal), exited);
  return { pid: child.pid, stop, port: Number(/pulsar:\/\/127.0.0.1:(\d+)/.exec(line)[1]), web: /http:\/\/[\d.:]+/.exec(line)?.[0] };
}

export function startBroker(settings = [], binary = undefined) {
  const all = ["brokerServicePort=0", "webServicePort=0", "bindAddress=127.0.0.1", "advertisedAddress=127.0.0.1", ...settings];
  return start(["standalone", "--data-dir", mkdtempSync(join(scratch, "data-")), ...all.flatMap((one) => ["--set", one])], binary);
}

/** Returns a function that makes REST calls, which must succeed. */
export function rest(web, token) {
  return async (method, path, body) => {
    const headers = token ? { Authorization: `Bearer ${token}` } : {};
    const response = await fetch(`${web}${path.startsWith("/") ? "" : "/admin/v2/"}${path}`, { method, headers, body: JSON.stringify(body) });
    const text = await response.text();
    assert.ok(response.ok, `${method} ${path}: ${response.status} ${text}`);
    return text && JSON.parse(text);
  };
}

export async function protocolOf(web) {
  return messageTypes(new Uint8Array(await (await fetch(`${web}/ui/protocol.bin`)).arrayBuffer()));
}

/** The bytes of a command in the notation of recordings. */
export function frameOf(protocol, text) {
  const [command] = text.split(" ", 1);
  const { fields, entry = new Uint8Array() } = parseFields(text.slice(command.length));
  return concat([...commandParts(protocol, command, fields, entry.length).map((part) => part.bytes), entry]);
}

/** A connection that sends commands in the notation of recordings. */
export async function client({ port, web }, token) {
  const protocol = await protocolOf(web);
  const socket = connect(port, "127.0.0.1");
  const [frames, unread] = [[], []];
  let [buffer, wake] = [Buffer.alloc(0), () => {}];
  const send = (text) => socket.write(frameOf(protocol, text));
  socket.on("error", () => {}).on("data", (data) => {
    buffer = Buffer.concat([buffer, data]);
    for (let size; buffer.length >= 4 && buffer.length >= (size = 4 + buffer.readUInt32BE()); buffer = buffer.subarray(size)) {
      frames.push(buffer.subarray(0, size));
      const command = decode(protocol.get("pulsar.proto.BaseCommand"), buffer.subarray(8, 8 + buffer.readUInt32BE(4)));
      if (command.get("type") === "PING") send("PONG");
      else unread.push([...command.values()]);
    }
    wake();
  });
  /** The fields of the next command, which must be of this type. */
  const expect = async (type) => {
    while (unread.length === 0) await new Promise((resolve) => (wake = resolve));
    const [found, fields] = unread.shift();
    assert.equal(found, type, fields.get("message"));
    return fields;
  };
  const call = (text, type) => (send(text), expect(type));
  const credentials = token ? ` auth_method_name="token" auth_data="${token}"` : "";
  await call(`CONNECT client_version="console-test" protocol_version=21${credentials}`, "CONNECTED");
  return { send, expect, call, frames, close: () => socket.destroy() };
}

export function launch() {
  return chromium.launch({ executablePath: execFileSync("sh", ["-c", "command -v chromium"], { encoding: "utf8" }).trim() });
}

/** A tab that records script errors, violations of the security policy, and requests. */
export async function openTab(browser, web) {
  const page = await (await browser.newContext({ viewport: { width: 1280, height: 860 }, timezoneId: "Asia/Kolkata" })).newPage();
  page.setDefaultTimeout(TIMEOUT_MILLIS);
  const [problems, requests] = [[], []];
  page.on("pageerror", (error) => problems.push(error.stack));
  page.on("dialog", (dialog) => problems.push(`a script opened a dialog: ${dialog.message()}`));
  page.on("console", (message) => message.type() === "error" && !message.text().startsWith("Failed to load resource") && problems.push(message.text()));
  page.on("request", (request) => requests.push(request));
  const tab = {
    page,
    problems,
    requests,
    /** Returns once the previous page is gone. */
    async go(name, query = {}) {
      const [url, before] = [`${web}/ui/#/${name}?${new URLSearchParams(query)}`, await page.$("main > *")];
      await (page.url() === url ? page.reload() : page.goto(url));
      await eventually(async () => assert.ok(!(await before?.evaluate((element) => element.isConnected).catch(() => false))));
    },
    region: (name) => page.locator(`section[aria-label="${name}"]`),
    press: (name) => page.getByRole("button", { name, exact: true }).click(),
    field: (name) => page.locator(`:is(input, select, textarea)[aria-label="${name}"]`),
    /** Waits until an element's text, with single spaces, contains a string or matches a pattern. */
    shows: (locator, expected) => eventually(async () => {
      const text = (await (typeof locator === "string" ? page.locator(locator) : locator).allInnerTexts()).join(" ").replace(/\s+/g, " ");
      assert.ok(typeof expected === "string" ? text.includes(expected) : expected.test(text), `${expected} is not in: ${text}`);
    }),
    /** Reviews and confirms the change in the dialog. */
    async confirm(verb, notice) {
      await tab.press("Review");
      await tab.press(verb);
      await tab.shows("#notice", notice);
    },
    /** Takes four: narrow and wide, dark and light. */
    async screenshot(name) {
      if (!process.env.SCREENSHOTS) return;
      for (const width of [390, 1280]) {
        await page.setViewportSize({ width, height: 860 });
        for (const colorScheme of ["dark", "light"]) {
          await page.emulateMedia({ colorScheme });
          await page.screenshot({ path: join(process.env.SCREENSHOTS, `${name}-${width}-${colorScheme}.png`), fullPage: !(await page.$("dialog")) });
        }
      }
    },
    /** Fails if a script failed, or the page called another origin. */
    check() {
      assert.deepEqual(problems.splice(0), []);
      assert.deepEqual(requests.map((request) => request.url()).filter((url) => !url.startsWith(`${web}/`)), []);
    },
  };
  return tab;
}
