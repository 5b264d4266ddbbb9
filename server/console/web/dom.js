// Builds elements. Strings only ever become text nodes and attribute values.

/** @typedef {Node | string | number | null | undefined | false} Item */
/** @typedef {Item | Item[]} Child */
/** @typedef {Record<string, string | number | boolean | undefined | ((event: any) => unknown)>} Attributes */

/** Control characters except tab and line feed, and those that reorder the text around them. */
const INVISIBLE = /[^\P{Cc}\t\n]|\p{Bidi_Control}/gu;

/** @param {Child[]} children */
function nodes(children) {
  const escape = (/** @type {string} */ found) => `\\u${found.charCodeAt(0).toString(16).padStart(4, "0")}`;
  return children.flat().flatMap((child) => {
    if (child === null || child === undefined || child === false) return [];
    return child instanceof Node ? child : document.createTextNode(String(child).replace(INVISIBLE, escape));
  });
}

/**
 * @template {Element} E
 * @param {E} element
 * @param {Attributes} attributes A function is a listener for the event of that name.
 * @param {Child[]} children
 */
function build(element, attributes, children) {
  for (const [name, value] of Object.entries(attributes)) {
    if (typeof value === "function") element.addEventListener(name, value);
    else if (value !== undefined && value !== false) element.setAttribute(name, value === true ? "" : String(value));
  }
  for (const node of nodes(children)) element.append(node);
  return element;
}

/**
 * @template {keyof HTMLElementTagNameMap} Tag
 * @param {Tag} tag
 * @param {Attributes} attributes
 * @param {Child[]} children
 */
export function h(tag, attributes = {}, ...children) {
  return build(document.createElement(tag), attributes, children);
}

/**
 * @param {keyof SVGElementTagNameMap} tag
 * @param {Attributes} attributes
 * @param {Child[]} children
 */
export function svg(tag, attributes = {}, ...children) {
  return build(document.createElementNS("http://www.w3.org/2000/svg", tag), attributes, children);
}

/**
 * Replaces an element's children.
 * @param {Element} parent
 * @param {Child[]} children
 */
export function fill(parent, ...children) {
  parent.replaceChildren();
  build(parent, {}, children);
}

/**
 * Like `fill`, but changes the existing nodes, which keeps focus, selection, scrolling and what is
 * unfolded. A node that stays keeps its first listeners.
 * @param {Node} parent
 * @param {Child[]} children
 */
export function patch(parent, ...children) {
  const [wanted, present] = [nodes(children), [...parent.childNodes]];
  wanted.forEach((node, index) => {
    const old = present[index];
    if (!old) parent.appendChild(node);
    else if (old.nodeName !== node.nodeName) old.replaceWith(node);
    else if (old instanceof Element && node instanceof Element) {
      for (const name of old.getAttributeNames()) if (name !== "open" && !node.hasAttribute(name)) old.removeAttribute(name);
      for (const { name, value } of node.attributes) if (old.getAttribute(name) !== value) old.setAttribute(name, value);
      if (old instanceof HTMLElement && node instanceof HTMLElement) old.onclick = node.onclick;
      patch(old, [...node.childNodes]);
    } else if (old.nodeValue !== node.nodeValue) old.nodeValue = node.nodeValue;
  });
  for (const extra of present.slice(wanted.length)) extra.remove();
}

/**
 * @param {string} title
 * @param {Child[]} children
 */
export function section(title, ...children) {
  return h("section", { class: "card", "aria-label": title }, h("h2", {}, title), ...children);
}

/**
 * @param {Item[]} trail What leads to this page.
 * @param {string} title
 * @param {Child[]} actions
 */
export function heading(trail, title, ...actions) {
  document.title = `${title} · Hulse`;
  return h("div", { class: "heading" },
    h("div", {}, h("nav", { class: "trail", "aria-label": "Breadcrumb" }, trail.map((item) => h("span", {}, item))), h("h1", {}, title)),
    h("div", { class: "controls" }, ...actions));
}

/**
 * @param {string} kind `tiles` or `facts`.
 * @param {[Item, Child][]} pairs Those without a value are left out.
 */
export function definitions(kind, pairs) {
  const present = pairs.filter(([, value]) => value !== undefined && value !== null && value !== false);
  return h("dl", { class: kind }, present.map(([name, value]) => h("div", {}, h("dt", {}, name), h("dd", {}, value))));
}

/**
 * @param {string} label
 * @param {HTMLElement} control
 * @param {string} [hint]
 */
export function field(label, control, hint) {
  control.setAttribute("aria-label", label);
  return h("label", {}, h("span", {}, label), control, hint && h("span", {}, hint));
}

/**
 * A role can contain commas, as a certificate's subject does. The user must confirm that a new one is no list.
 * @param {string} label
 * @param {HTMLInputElement | HTMLTextAreaElement} control
 * @param {string} hint
 * @param {string[]} known
 */
export function roleFields(label, control, hint, known = []) {
  const question = h("fieldset", { hidden: true, disabled: true },
    h("label", { class: "warn" }, h("input", { type: "checkbox", required: true }), "The comma is part of one role's name"));
  control.addEventListener("input", () => {
    question.hidden = question.disabled = control.value.split("\n").every((role) => !role.includes(",") || known.includes(role));
  });
  return [field(label, control, `${hint}. Commas do not separate roles.`), question];
}

/**
 * @param {(string | [string, string])[]} choices Values, or values with their labels.
 * @param {Attributes} attributes
 */
export function select(choices, attributes = {}) {
  const pairs = choices.map((choice) => (typeof choice === "string" ? [choice, choice] : choice));
  return h("select", attributes, pairs.map(([value, label]) => h("option", { value }, label)));
}

/**
 * A choice, and the inputs that belong to some of its values.
 * @param {string} label
 * @param {[string, string, HTMLInputElement?, string?][]} choices Value, label, input and its label.
 */
export function choice(label, choices) {
  const chosen = select(choices.map(([value, text]) => [value, text]), { change: () => update() });
  const inputs = choices.flatMap(([value, , input, name]) => (input && name ? [{ value, input, row: field(name, input) }] : []));
  const update = () => inputs.forEach(({ value, input, row }) => (row.hidden = input.disabled = value !== chosen.value));
  update();
  return { chosen, fields: [field(label, chosen), ...inputs.map(({ row }) => row)] };
}

/**
 * @param {string} label
 * @param {() => unknown} click
 * @param {"primary" | "danger"} [kind]
 */
export function button(label, click, kind) {
  return h("button", { type: "button", class: kind, click }, label);
}

/**
 * A button in a table. Unlike other listeners, its action follows the row when `patch` moves that.
 * @param {string} verb
 * @param {string} subject
 * @param {() => unknown} onclick
 */
export function rowButton(verb, subject, onclick) {
  return Object.assign(h("button", { type: "button", "aria-label": `${verb} ${subject}` }, `${verb}…`), { onclick });
}

/**
 * A choice of at least one name.
 * @param {string} label
 * @param {string[]} names
 * @param {string[]} chosen
 */
export function checkboxes(label, names, chosen) {
  const boxes = [...new Set([...names, ...chosen])].map((value) => h("input", { type: "checkbox", value, checked: chosen.includes(value) }));
  const read = () => {
    const values = boxes.filter((box) => box.checked).map((box) => box.value);
    if (values.length === 0) throw new Error(`Choose at least one of the ${label.toLowerCase()}.`);
    return values;
  };
  return { element: h("fieldset", {}, h("legend", {}, label), boxes.map((box) => h("label", {}, box, box.value))), read };
}

/**
 * @param {string} text
 * @param {"good" | "warn" | "bad" | "plain"} kind
 */
export function badge(text, kind = "plain") {
  return h("span", { class: `badge ${kind}` }, text);
}

/** @param {Child[]} children */
export function note(...children) {
  return h("p", { class: "note" }, ...children);
}

/** @param {unknown} error */
export function reasonOf(error) {
  return error instanceof Error ? error.message : String(error);
}

/** @param {unknown} error */
export function failure(error) {
  return h("p", { class: "failure", role: "alert" }, reasonOf(error));
}

/**
 * A listener that replaces a form's submission.
 * @param {() => unknown} work
 */
export function submitting(work) {
  return (/** @type {Event} */ event) => {
    event.preventDefault();
    work();
  };
}
