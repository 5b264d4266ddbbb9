// The tenants, with their admin roles and clusters.

import { change, get } from "./api.js";
import { openChange } from "./dialog.js";
import { badge, button, checkboxes, definitions, failure, field, fill, h, heading, roleFields, rowButton } from "./dom.js";
import { address, pathOf } from "./names.js";
import { directory } from "./table.js";

/** @typedef {{adminRoles: string[], allowedClusters: string[]}} Tenant */

const tenantPath = (/** @type {string} */ name) => `admin/v2/tenants/${pathOf(name)}`;
const badges = (/** @type {string[]} */ names) => (names.length > 0 ? names.map((name) => badge(name)) : "none");

/**
 * @param {string} name
 * @param {AbortSignal} signal
 * @returns {Promise<Tenant>}
 */
async function read(name, signal) {
  const found = await get(tenantPath(name), signal);
  return { adminRoles: found.adminRoles ?? [], allowedClusters: found.allowedClusters ?? [] };
}

/**
 * @param {import("./api.js").Visit} visit
 * @param {string} [existing] Without it, a tenant is created.
 */
async function openTenant({ signal, identity }, existing) {
  /** @type {Tenant} */
  const before = existing ? await read(existing, signal) : { adminRoles: [], allowedClusters: [identity.cluster] };
  const clusters = checkboxes("Clusters", await get("admin/v2/clusters", signal), before.allowedClusters);
  const name = h("input", { required: true, value: existing, disabled: Boolean(existing) });
  const roles = h("textarea", { rows: 4, spellcheck: "false" });
  // Editing must not turn a role with a line break or outer spaces into other roles.
  const kept = before.adminRoles.filter((role) => /[\r\n]/.test(role));
  roles.value = before.adminRoles.filter((role) => !kept.includes(role)).join("\n");
  const fields = [field("Name", name), roleFields("Admin roles", roles, "One per line", before.adminRoles), clusters.element];
  openChange(existing ? "Edit a tenant" : "Create a tenant", existing ? "Save" : "Create", fields, () => {
    const lines = roles.value.split("\n").map((line) => (before.adminRoles.includes(line) ? line : line.trim())).filter(Boolean);
    const [path, adminRoles, allowedClusters] = [tenantPath(name.value), [...new Set([...lines, ...kept])], clusters.read()];
    const removed = before.adminRoles.filter((role) => !adminRoles.includes(role));
    return {
      summary: [
        definitions("facts", [["Tenant", name.value], ["Admin roles", badges(adminRoles)], ["No longer admin", removed.length > 0 && badges(removed)], ["Clusters", badges(allowedClusters)]]),
        h("p", { class: "warning" }, "An admin role may do everything within the tenant."),
      ],
      run: () => change(existing ? "POST" : "PUT", path, JSON.stringify({ adminRoles, allowedClusters })).then(() => `${existing ? "Saved" : "Created"} tenant ${name.value}.`),
      next: location.hash,
    };
  });
}

/** @param {string} name */
function openDelete(name) {
  openChange("Delete tenant", "Delete", [], () => ({
    summary: [definitions("facts", [["Tenant", name]]), h("p", { class: "warning" }, "Only a tenant without namespaces can be deleted.")],
    run: () => change("DELETE", tenantPath(name)).then(() => `Deleted tenant ${name}.`),
    next: location.hash,
  }));
}

/** @param {import("./api.js").Visit} visit */
export async function tenantsPage(visit) {
  const { signal, identity } = visit;
  const errors = h("div");
  const edit = (/** @type {string | undefined} */ name) => openTenant(visit, name).catch((error) => fill(errors, failure(error)));
  const names = identity.superuser ? await get("admin/v2/tenants", signal) : identity.tenants;
  const list = await directory("Tenants", ["Tenant", "Admin roles", "Clusters", "#"], names, async (name) => {
    const { adminRoles, allowedClusters } = await read(name, signal);
    return [
      h("a", { href: address("namespaces", { tenant: name }) }, name),
      badges(adminRoles),
      badges(allowedClusters),
      identity.superuser && [rowButton("Edit", name, () => edit(name)), rowButton("Delete", name, () => openDelete(name))],
    ];
  }, "Your role administers no tenant.");
  return [heading([], "Tenants", identity.superuser && button("Create tenant…", () => edit(undefined), "primary")), errors, list];
}
