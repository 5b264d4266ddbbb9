// The namespaces of a tenant.

import { administers, change, get } from "./api.js";
import { openChange } from "./dialog.js";
import { badge, button, definitions, field, h, heading, rowButton } from "./dom.js";
import { number } from "./format.js";
import { address, namespacePath, pathOf } from "./names.js";
import { scopeOf } from "./scope.js";
import { directory } from "./table.js";

/** @param {string} tenant */
function openCreate(tenant) {
  const name = h("input", { required: true });
  openChange("Create a namespace", "Create", [field("Name", name)], () => {
    // A slash in the name must not reach a route below another namespace.
    const [path, namespace] = [`admin/v2/namespaces/${pathOf(tenant, name.value)}`, `${tenant}/${name.value}`];
    return {
      summary: [definitions("facts", [["Namespace", namespace], ["Policies", "The broker's defaults"]])],
      run: () => change("PUT", path).then(() => `Created namespace ${namespace}.`),
      next: address("namespaces", { tenant }),
    };
  });
}

/** @param {string} namespace */
function openDelete(namespace) {
  openChange("Delete namespace", "Delete", [], () => ({
    summary: [
      definitions("facts", [["Namespace", namespace]]),
      h("p", { class: "warning" }, "Its policies and permissions are deleted for good. Only a namespace without topics can be deleted."),
    ],
    run: () => change("DELETE", namespacePath(namespace)).then(() => `Deleted namespace ${namespace}.`),
    next: address("namespaces", { tenant: namespace.split("/")[0] }),
  }));
}

/** @param {import("./api.js").Visit} visit */
export async function namespacesPage(visit) {
  const { tenant, namespaces, whyNone, fields: [tenantField] } = await scopeOf(visit, "namespaces");
  const isAdmin = tenant !== undefined && administers(visit.identity, tenant);
  const list = await directory("Namespaces", isAdmin ? ["Namespace", "Clusters", "#Bundles", "#"] : ["Namespace"], namespaces, async (namespace) => {
    const name = h("a", { href: address("topics", { namespace }) }, namespace);
    if (!isAdmin) return [name];
    /** @type {{replication_clusters: string[], bundles?: {numBundles: number}}} */
    const found = await get(namespacePath(namespace), visit.signal);
    const links = ["Topics", "Policies", "Permissions"].map((page) => h("a", { class: "action", href: address(page.toLowerCase(), { namespace }) }, page));
    return [name, found.replication_clusters.map((one) => badge(one)), number(found.bundles?.numBundles), [...links, rowButton("Delete", namespace, () => openDelete(namespace))]];
  }, whyNone);
  return [heading([], "Namespaces", tenantField, isAdmin && button("Create namespace…", () => openCreate(tenant), "primary")), list];
}
