// Builds and updates elements. Text always becomes a text node, so that no message can add markup to the page.

/** @typedef {Node | string | number | false | null | undefined | Children} Child */
/** @typedef {ReadonlyArray<Child>} Children */
/**
 * @typedef {Record<string, string | number | boolean | null | undefined | ((event: Event) => unknown)>}
 *   Attributes
 */

/** The events that elements listen to. */
const EVENTS = ["onclick", "onchange", "oninput", "onsubmit", "onclose"];

/** Control characters other than white space, and those that change the direction of what follows. */
const HIDDEN = /[^\P{Cc}\t\n\r]|[\u202a-\u202e\u2066-\u2069]/gu;

/** Text with escapes for those, as a search reads them. @param {string} text */
const visible = (text) =>
  text.replace(HIDDEN, (character) => {
    const [kind, digits] = character < "\x80" ? ["x", 2] : ["u", 4];
    return `\\${kind}${character.charCodeAt(0).toString(16).padStart(digits, "0")}`;
  });

/**
 * @param {Child} child
 * @returns {Node[]}
 */
function nodesOf(child) {
  if (child === null || child === undefined || child === false || child === "") return [];
  if (child instanceof Node) return [child];
  return typeof child === "object"
    ? child.flatMap(nodesOf)
    : [document.createTextNode(visible(String(child)))];
}

/**
 * An element with attributes, listeners (functions) and children (elements or text).
 * @template {keyof HTMLElementTagNameMap} Name
 * @param {Name} name
 * @param {Attributes | null} attributes
 * @param {Child[]} children
 */
export function h(name, attributes, ...children) {
  const element = document.createElement(name);
  for (const [key, value] of Object.entries(attributes ?? {})) {
    if (typeof value === "function")
      Reflect.set(element, `on${key}`, (/** @type {Event} */ it) => void value(it));
    else if (value !== false && value !== null && value !== undefined)
      element.setAttribute(key, value === true ? "" : String(value));
  }
  element.append(...nodesOf(children));
  return element;
}

/** @param {string} id An element of index.html. */
export const byId = (id) => /** @type {HTMLElement} */ (document.getElementById(id));

/**
 * Puts new elements into a parent, which the caller can keep using.
 * @param {Element} parent
 * @param {Child[]} children
 */
export const replace = (parent, ...children) => parent.replaceChildren(...nodesOf(children));

/**
 * Makes the contents of a parent look like the children, and changes only what differs. So the selection, the
 * focus, what is scrolled and what is opened all stay. Rows are recognised by their `data-key`.
 * @param {Node} parent
 * @param {Child[]} children
 */
export function show(parent, ...children) {
  const old = byKey([...parent.childNodes]);
  const wanted = [...byKey(nodesOf(children))].map(([key, node]) => {
    const known = old.get(key);
    old.delete(key);
    if (known) update(known, node);
    return known ?? node;
  });
  for (const gone of old.values()) parent.removeChild(gone);
  wanted.forEach((node, at) => {
    const isHeld = node.parentNode === parent && isInUse(node);
    // A node that is moved loses the focus and the selection, so the others move around it.
    while (isHeld && parent.childNodes[at] !== node) parent.appendChild(parent.childNodes[at]);
    if (parent.childNodes[at] !== node) parent.insertBefore(node, parent.childNodes[at] ?? null);
  });
}

/** @param {Node} node */
const isInUse = (node) => node.contains(document.activeElement) || isSelected(node);

/** @param {Node} node */
function isSelected(node) {
  const selection = getSelection();
  return selection !== null && !selection.isCollapsed && selection.containsNode(node, true);
}

/**
 * Nodes without a key are counted among those of their kind.
 * @param {Node[]} nodes
 */
function byKey(nodes) {
  /** @type {Map<string, number>} */
  const counts = new Map();
  return new Map(
    nodes.map((node) => {
      const kind = `${node.nodeName} ${node instanceof HTMLElement ? (node.dataset.key ?? "") : ""}`;
      counts.set(kind, (counts.get(kind) ?? 0) + 1);
      return [`${counts.get(kind)} ${kind}`, node];
    }),
  );
}

/**
 * @param {Node} known
 * @param {Node} node
 */
function update(known, node) {
  if (!(known instanceof HTMLElement && node instanceof HTMLElement)) {
    if (known.nodeValue !== node.nodeValue) known.nodeValue = node.nodeValue;
    return;
  }
  for (const name of new Set([...known.getAttributeNames(), ...node.getAttributeNames()])) {
    const value = node.getAttribute(name);
    if (name === "open" || value === known.getAttribute(name)) continue;
    // The page's policy forbids the attribute, and allows the property.
    if (name === "style") known.style.cssText = node.style.cssText;
    else if (value === null) known.removeAttribute(name);
    else known.setAttribute(name, value);
  }
  for (const name of EVENTS) Reflect.set(known, name, Reflect.get(node, name));
  show(known, [...node.childNodes]);
}

/**
 * Text in a colour: `good`, `warning`, `error` or `soft`.
 * @param {string} kind
 * @param {Child[]} text
 */
export const marked = (kind, ...text) => h("span", { class: kind }, text);

/** The name of a setting, which wraps only between its words. @param {string} name */
export const breakable = (name) =>
  marked(
    "words",
    name.split(/(?<=[._])/).map((word) => [word, h("wbr", null)]),
  );
