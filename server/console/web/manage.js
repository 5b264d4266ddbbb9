// Creates and deletes topics and subscriptions.

import { change, consumersOf, producersOf } from "./api.js";
import { openChange } from "./dialog.js";
import { definitions, field, h, select } from "./dom.js";
import { counted, size, sum } from "./format.js";
import { address, parseTopic, subscriptionPath } from "./names.js";

/** @typedef {import("./names.js").Topic} Topic */

/** @param {string} namespace */
export function openCreateTopic(namespace) {
  const name = h("input", { required: true });
  const partitions = h("input", { type: "number", min: 0, max: 100_000, value: 0, required: true });
  const domain = select([["persistent", "Persistent"], ["non-persistent", "Non-persistent"]]);
  openChange("Create a topic", "Create", [field("Name", name), field("Partitions (0 is not partitioned)", partitions), field("Storage", domain)], () => {
    const [topic, count] = [parseTopic(`${domain.value}://${namespace}/${name.value}`), partitions.valueAsNumber];
    const create = () => (count > 0 ? change("PUT", `admin/v2/${topic.fullPath}/partitions`, String(count)) : change("PUT", `admin/v2/${topic.fullPath}`));
    return {
      summary: [definitions("facts", [["Topic", topic.name], ["Partitions", count > 0 ? `${count}, which can only grow` : "None"]])],
      run: () => create().then(() => `Created ${topic.name}.`),
      next: address("topic", { topic: topic.name }),
    };
  });
}

/** @param {Topic} topic */
export function openCreateSubscription(topic) {
  const name = h("input", { required: true });
  const start = select([["latest", "After the latest message"], ["earliest", "At the earliest message"]]);
  openChange("Create a subscription", "Create", [field("Name", name), field("Start", start)], () => {
    const [subscription, position] = [name.value, start.value];
    const path = `admin/v2/${subscriptionPath(topic, subscription)}`;
    return {
      summary: [
        definitions("facts", [["Topic", topic.name], ["Subscription", subscription], ["Start", start.selectedOptions[0].text]]),
        h("p", { class: "note" }, "The topic keeps every message until this subscription has acknowledged it."),
      ],
      run: () => change("PUT", path, JSON.stringify(position)).then(() => `Created subscription ${subscription}.`),
    };
  });
}

/**
 * Deletes after a summary. If clients are connected, the user first chooses what becomes of them.
 * @param {string} noun
 * @param {{path: string, name: string, clients: number, facts: [string, string][], warning: string, next: string}} target
 */
function openDelete(noun, { path, name, clients, facts, warning, next }) {
  const force = select([["false", "Fail while any is connected"], ["true", "Disconnect them"]]);
  openChange(`Delete ${noun}`, "Delete", clients > 0 ? [field(`Connected clients (${clients})`, force)] : [], () => ({
    summary: [
      definitions("facts", facts),
      h("p", { class: "warning" }, warning, force.value === "true" && ` A client that reconnects may create the ${noun} again.`),
    ],
    run: () => change("DELETE", `${path}?force=${force.value}`).then(() => `Deleted ${name}.`),
    next,
  }));
}

/**
 * @param {Topic} topic
 * @param {number} partitions
 * @param {import("./api.js").TopicStats} stats
 */
export function openDeleteTopic(topic, partitions, stats) {
  const subscriptions = Object.values(stats.subscriptions);
  openDelete("topic", {
    path: `admin/v2/${topic.fullPath}${partitions > 0 ? "/partitions" : ""}`,
    name: topic.name,
    clients: producersOf(stats).length + sum(Object.keys(stats.subscriptions), (name) => consumersOf(stats, name).length),
    facts: [
      ["Topic", partitions > 0 ? `${topic.name} (${counted(partitions, "partition")})` : topic.name],
      ["Stored", size(stats.storageSize)],
      ["Subscriptions", `${subscriptions.length}, with a backlog of ${counted(sum(subscriptions, (one) => one.msgBacklog), "entry", "entries")}`],
    ],
    warning: "Its messages, subscriptions and schemas are deleted for good.",
    next: address("topics", { namespace: topic.namespace }),
  });
}

/**
 * @param {Topic} topic
 * @param {string} name
 * @param {import("./api.js").TopicStats} stats
 */
export function openDeleteSubscription(topic, name, stats) {
  openDelete("subscription", {
    path: `admin/v2/${subscriptionPath(topic, name)}`,
    name: `subscription ${name}`,
    clients: consumersOf(stats, name).length,
    facts: [["Topic", topic.name], ["Subscription", name], ["Backlog", counted(stats.subscriptions[name].msgBacklog, "entry", "entries")]],
    warning: "Its backlog is dropped, and the broker may delete those messages.",
    next: address("topic", { topic: topic.name }),
  });
}
