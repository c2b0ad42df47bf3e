// DOM helpers. Strings are always inserted as text nodes, so record contents and names are never parsed as HTML.

/**
 * @param {Child} child
 * @returns {(Node | string)[]}
 */
function toNodes(child) {
  if (Array.isArray(child)) return child.flatMap(toNodes);
  if (child === null || child === undefined || child === false) return [];
  return [typeof child === "number" ? String(child) : child];
}

/**
 * Returns an element of index.html.
 * @param {"header" | "connection-status" | "alerts" | "main" | "notifications"} id
 */
export const byId = (id) => /** @type {HTMLElement} */ (document.getElementById(id));

/**
 * Creates an element: h("a", {href: "#/"}, "Home"). A function attribute is an event listener: {onclick: () => ...}.
 * @template {keyof HTMLElementTagNameMap} Name
 * @param {Name} name
 * @param {Attributes<HTMLElementTagNameMap[Name]>} attributes
 * @param {...Child} children
 */
export function h(name, attributes = {}, ...children) {
  const element = document.createElement(name);
  for (const [key, value] of Object.entries(attributes)) {
    if (typeof value === "function") element.addEventListener(key.slice(2), /** @type {EventListener} */ (value));
    else if (value === true) element.setAttribute(key, "");
    else if (value !== false && value !== null && value !== undefined) element.setAttribute(key, String(value));
  }
  element.append(...toNodes(children));
  return element;
}

/**
 * The element that receives the focus when the open dialog closes.
 * @type {Node | undefined}
 */
let dialogOpener;

/**
 * Returns what a node has in common with the node that replaces it. The first cell identifies a table row.
 * @param {Node} node
 */
function identity(node) {
  if (node instanceof HTMLTableRowElement) return `TR ${node.cells[0]?.textContent}`;
  return node instanceof Element ? `${node.nodeName} ${node.classList[0]}` : node.nodeName;
}

/**
 * Returns the node that corresponds to `node` after the children `previous` of `parent` were replaced, if any does.
 * @param {Node} node
 * @param {Element} parent
 * @param {Node[]} previous
 * @returns {Node | undefined}
 */
function successor(node, parent, previous) {
  if (node.isConnected) return node;
  const newParent = node.parentNode ? successor(node.parentNode, parent, previous) : parent;
  /** @param {Iterable<Node>} nodes */
  const alike = (nodes) => [...nodes].filter((other) => identity(other) === identity(node));
  const candidates = alike(newParent?.childNodes ?? []);
  // Several rows can have the same first cell, such as the ACLs of one principal.
  const equalRow = node instanceof HTMLTableRowElement && candidates.find((row) => row.isEqualNode(node));
  return equalRow || candidates[alike(node.parentNode?.childNodes ?? previous).indexOf(node)];
}

/** @param {Node} node */
const nodeLength = (node) => node.nodeValue?.length ?? node.childNodes.length;

/**
 * Replaces the children of `parent`. The keyboard focus, the text selection and the scroll positions move to the
 * corresponding new nodes, so that a periodic refresh does not interrupt the user.
 * @param {Element} parent
 * @param {...Child} children
 */
export function render(parent, ...children) {
  const previous = [...parent.childNodes];
  const focused = document.activeElement;
  const selection = getSelection();
  const { anchorNode, anchorOffset = 0, focusNode, focusOffset = 0 } = selection?.type === "Range" ? selection : {};
  const isSelected = [anchorNode, focusNode].some((node) => node && parent.contains(node));
  const scrolled = [...parent.querySelectorAll(".table, pre")]
    .map((element) => ({ element, left: element.scrollLeft, top: element.scrollTop }))
    .filter(({ left, top }) => left !== 0 || top !== 0);
  parent.replaceChildren(...toNodes(children).filter(Boolean));

  /** @param {Node | null | undefined} node */
  const find = (node) => (node ? successor(node, parent, previous) : undefined);
  for (const { element, left, top } of scrolled) {
    const next = find(element);
    if (next instanceof Element) next.scrollTo(left, top);
  }
  dialogOpener = find(dialogOpener);
  const nextFocused = focused !== document.activeElement && find(focused);
  if (nextFocused instanceof HTMLElement) nextFocused.focus({ preventScroll: true });
  const [anchor, end] = [find(anchorNode), find(focusNode)];
  if (!isSelected || !anchorNode || !focusNode || !anchor || !end) return;
  /** @type {(offset: number, from: Node, to: Node) => number} */
  const fit = (offset, from, to) => (offset === nodeLength(from) ? nodeLength(to) : Math.min(offset, nodeLength(to)));
  selection?.setBaseAndExtent(anchor, fit(anchorOffset, anchorNode, anchor), end, fit(focusOffset, focusNode, end));
}

/**
 * Shows a modal dialog. When it closes, it is removed and the focus returns, even if the view was refreshed meanwhile.
 * @param {HTMLDialogElement} dialog
 */
export function showDialog(dialog) {
  dialogOpener = document.activeElement ?? undefined;
  dialog.addEventListener("close", () => {
    dialog.remove();
    if (dialogOpener instanceof HTMLElement) dialogOpener.focus({ preventScroll: true });
  });
  document.body.append(dialog);
  dialog.showModal();
}

/**
 * Returns a button that shows the equivalent CLI command and copies it to the clipboard when clicked.
 * @param {string} text
 */
export function commandButton(text) {
  /** @param {{currentTarget: HTMLElement}} event */
  const copy = async (event) => {
    const button = event.currentTarget;
    // The clipboard API is available only over HTTPS and on localhost.
    if (navigator.clipboard) await navigator.clipboard.writeText(text);
    else {
      getSelection()?.selectAllChildren(button);
      document.execCommand("copy");
    }
    button.classList.add("copied");
    setTimeout(() => button.classList.remove("copied"), 900);
  };
  return h(
    "button",
    { class: "command", type: "button", title: "Equivalent CLI command. Click to copy.", onclick: copy },
    text,
  );
}

/**
 * Quotes a command-line argument for a POSIX shell if necessary.
 * @param {string} text
 */
export function shellQuote(text) {
  // A terminal can interpret pasted control characters. Ctrl-U, for example, would erase the opening quote.
  /** @param {string} char */
  const toOctal = (char) =>
    Array.from(new TextEncoder().encode(char), (byte) => `\\${byte.toString(8).padStart(3, "0")}`).join("");
  if (/[\0-\x1f\x7f-\x9f\u2028-\u202e\u2066-\u2069]/.test(text)) return `$'${text.replace(/[^ -~]|[\\']/gu, toOctal)}'`;
  // zsh expands a leading equals sign.
  return /^(?!=)[\w@%+=:,./-]+$/.test(text) ? text : `'${text.replaceAll("'", `'\\''`)}'`;
}

/**
 * Quotes the last argument of a command. Clients choose names, and a group named -bHOST must not act as an option.
 * @param {string} text
 */
export const shellOperand = (text) => `${text.startsWith("-") ? "-- " : ""}${shellQuote(text)}`;

/**
 * Returns a name and its options as the last arguments of a command. Empty ones are omitted.
 * @param {string} name
 * @param {unknown[]} options
 */
export function shellArguments(name, options) {
  const words = name.startsWith("-") ? [...options, shellOperand(name)] : [name && shellQuote(name), ...options];
  return words.filter(Boolean).join(" ");
}
