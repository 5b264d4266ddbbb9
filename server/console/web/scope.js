// The choice of a namespace.

import { get } from "./api.js";
import { field, select } from "./dom.js";
import { address, pathOf } from "./names.js";

/**
 * The chosen namespace, and the fields that choose another on the same page.
 * @param {import("./api.js").Visit} visit
 * @param {string} page
 * @param {boolean} [offersAll] Whether a superuser starts with all namespaces, which is "".
 */
export async function scopeOf({ query, signal, identity }, page, offersAll = false) {
  const tenantOf = (/** @type {string} */ namespace) => namespace.split("/")[0];
  const hasAll = offersAll && identity.superuser;
  /** @type {string[]} */
  const administered = identity.superuser ? await get("admin/v2/tenants", signal) : identity.tenants;
  const wanted = query.get("namespace");
  const named = wanted ? tenantOf(wanted) : query.get("tenant");
  const tenants = [...new Set([...administered, ...identity.namespaces.map(tenantOf), ...(named ? [named] : [])])].sort();
  const tenant = named ?? (hasAll ? "" : tenants.includes("public") ? "public" : tenants.at(0));
  /** @type {string[]} */
  const listed = tenant && administered.includes(tenant)
    ? await get(`admin/v2/namespaces/${pathOf(tenant)}`, signal)
    : identity.namespaces.filter((namespace) => tenantOf(namespace) === tenant);
  const namespaces = [...new Set([...listed, ...(wanted ? [wanted] : [])])].sort();
  const namespace = wanted ?? (tenant === "" ? "" : namespaces.includes("public/default") ? "public/default" : namespaces.at(0));
  /** @type {(parameter: string, choices: (string | [string, string])[], chosen: string) => HTMLElement} */
  const picker = (parameter, choices, chosen) => {
    const element = select(choices, { change: () => (location.hash = address(page, { [parameter]: element.value })) });
    element.value = chosen;
    return element;
  };
  return {
    tenant,
    namespaces,
    namespace,
    whyNone: tenant && administered.includes(tenant) ? "This tenant has no namespaces." : "Your role may not list any namespace here. Open a topic by its name, under Topics.",
    fields: [
      tenant === undefined ? null : field("Tenant", picker("tenant", hasAll ? [["", "All"], ...tenants] : tenants, tenant)),
      namespace ? field("Namespace", picker("namespace", namespaces, namespace)) : null,
    ],
  };
}
