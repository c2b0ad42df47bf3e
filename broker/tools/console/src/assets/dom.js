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
 * Replaces the children of `parent`.
 * @param {Element} parent
 * @param {...Child} children
 */
export function render(parent, ...children) {
  parent.replaceChildren(...toNodes(children).filter(Boolean));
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
