// The header, and the choice of page by the URL's fragment: `#/PAGE?PARAMETERS`.

import { ApiError, isSignedIn, resume, session, signOut } from "./api.js";
import { clientsPage } from "./clients.js";
import { clusterPage } from "./cluster.js";
import { button, failure, fill, h, heading, note } from "./dom.js";
import { address } from "./names.js";
import { namespacesPage } from "./namespaces.js";
import { overviewPage } from "./overview.js";
import { permissionsPage } from "./permissions.js";
import { policiesPage } from "./policies.js";
import { togglePause } from "./poll.js";
import { recordingPage } from "./recording.js";
import { signInPage } from "./sign-in.js";
import { subscriptionPage } from "./subscription.js";
import { tenantsPage } from "./tenants.js";
import { topicPage } from "./topic.js";
import { topicsPage } from "./topics.js";

/** @typedef {import("./dom.js").Item} Item */

/** @type {Map<string, (visit: import("./api.js").Visit) => Promise<Item[]>>} */
const PAGES = new Map([
  ["overview", overviewPage],
  ["topics", topicsPage],
  ["topic", topicPage],
  ["subscription", subscriptionPage],
  ["clients", clientsPage],
  ["tenants", tenantsPage],
  ["namespaces", namespacesPage],
  ["policies", policiesPage],
  ["permissions", permissionsPage],
  ["cluster", clusterPage],
]);

const THEME_KEY = "hulse.theme";

const header = /** @type {HTMLElement} */ (document.querySelector("header"));
const main = /** @type {HTMLElement} */ (document.querySelector("main"));

/** @type {import("./api.js").Identity | undefined} */
let identity;
/** @type {unknown} Why there is no identity. */
let refusal;
let visit = new AbortController();

const updates = button("Stop updates", () => fill(updates, togglePause() ? "Start updates" : "Stop updates"));

function toggleTheme() {
  const system = matchMedia("(prefers-color-scheme: dark)").matches ? "dark" : "light";
  const theme = (document.documentElement.dataset.theme || system) === "dark" ? "light" : "dark";
  localStorage.setItem(THEME_KEY, (document.documentElement.dataset.theme = theme === system ? "" : theme));
}

/** @param {unknown} [reason] */
function forget(reason) {
  signOut();
  [identity, refusal] = [undefined, reason];
  show();
}

/** @param {string} page */
function showHeader(page) {
  const current = page === "topic" || page === "subscription" ? "topics" : page;
  const link = (/** @type {string} */ name, /** @type {string} */ label) =>
    h("a", { href: address(name), "aria-current": name === current && "page" }, label);
  fill(header,
    h("span", { class: "brand" }, h("img", { src: new URL("icon.svg", import.meta.url).href, alt: "" }),
      h("span", {}, "Hulse", identity && h("small", { title: "The broker's version" }, identity.version))),
    h("nav", { "aria-label": "Pages" },
      link("overview", "Overview"), link("topics", "Topics"), link("clients", "Clients"),
      (identity?.superuser || Boolean(identity?.tenants.length))
        && [link("tenants", "Tenants"), link("namespaces", "Namespaces"), link("policies", "Policies"), link("permissions", "Permissions")],
      identity?.superuser && !identity.standalone && link("cluster", "Cluster"),
      link("recording", "Recording")),
    identity && h("span", { class: "who" }, [identity.cluster, identity.role].filter(Boolean).join(" · ")),
    identity && updates,
    button("Theme", toggleTheme),
    identity?.role ? button(isSignedIn() ? "Sign out" : "Sign in", () => forget()) : null);
}

/**
 * @param {string} page
 * @param {URLSearchParams} query
 * @param {AbortSignal} signal
 * @returns {Promise<Item[]>}
 */
async function render(page, query, signal) {
  // A recording never leaves the browser, so it needs no credentials.
  if (page === "recording") return recordingPage(signal);
  if (!identity) {
    return [signInPage(refusal, (found) => {
      [identity, refusal] = [found, undefined];
      show();
    })];
  }
  const open = PAGES.get(page);
  if (!open) throw new Error(`The console has no page '${page}'.`);
  return open({ query, signal, identity, replaceAddress: addressReplacer(signal) });
}

/**
 * Lets the current page keep its state in the URL, until the user leaves it. A link changes the URL before
 * `hashchange` ends the visit, and a replacement in between would undo the user's step.
 * @param {AbortSignal} signal
 */
function addressReplacer(signal) {
  let own = location.hash;
  return (/** @type {string} */ next) => {
    if (signal.aborted || location.hash !== own || next === own) return;
    history.replaceState(null, "", next);
    own = location.hash;
  };
}

async function show() {
  visit.abort();
  const { signal } = (visit = new AbortController());
  const [, name, query] = /^#?\/?([^?]*)\??(.*)$/s.exec(location.hash) ?? [];
  // A standalone broker has no more to show than its overview.
  const page = !name || (name === "cluster" && identity?.standalone) ? "overview" : name;
  showHeader(page);
  fill(main, note("Loading…"));
  document.getElementById("notice")?.replaceChildren();
  const content = await render(page, new URLSearchParams(query), signal)
    .catch((error) => (signal.aborted ? [] : [heading([], "Cannot show this page"), failure(error)]));
  if (signal.aborted) return;
  fill(main, content);
  main.focus({ preventScroll: true });
}

document.documentElement.dataset.theme = localStorage.getItem(THEME_KEY) ?? "";
session.addEventListener("unauthenticated", (event) => identity && forget(/** @type {CustomEvent} */ (event).detail));
identity = await resume().catch((error) => {
  refusal = error instanceof ApiError && error.isUnauthenticated ? undefined : error;
  return undefined;
});
addEventListener("hashchange", show);
show();
