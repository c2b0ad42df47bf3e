// DOM helpers. Strings are always inserted as text nodes, so record contents and names are never parsed as HTML.

/** Creates an element: h("a", {href: "#/"}, "Home"). A function attribute is an event listener: {onclick: () => ...}. */
export function h(name, attributes = {}, ...children) {
  const element = document.createElement(name);
  for (const [key, value] of Object.entries(attributes)) {
    if (typeof value === "function") element.addEventListener(key.slice(2), value);
    else if (value === true) element.setAttribute(key, "");
    else if (value !== false && value !== null && value !== undefined) element.setAttribute(key, value);
  }
  element.append(...children.flat(Infinity).filter((child) => child !== null && child !== undefined && child !== false));
  return element;
}

/** Replaces the children of `parent`. Falsy children are skipped. */
export function render(parent, ...children) {
  parent.replaceChildren(...children.flat(Infinity).filter(Boolean));
}

/** Returns a button that shows the equivalent CLI command and copies it to the clipboard when clicked. */
export function commandButton(text) {
  const copy = async (event) => {
    await navigator.clipboard?.writeText(text);
    const button = event.currentTarget;
    button.classList.add("copied");
    setTimeout(() => button.classList.remove("copied"), 900);
  };
  return h("button", { class: "command", type: "button", title: "Equivalent CLI command. Click to copy.", onclick: copy }, text);
}

/** Quotes a command-line argument for a POSIX shell if necessary. */
export function shellQuote(text) {
  return /^[\w@%+=:,./-]+$/.test(text) ? text : `'${text.replaceAll("'", `'\\''`)}'`;
}

/** Returns a sparkline of the last `maxPoints` values that fills the width of its container. */
export function chart(values, label, maxPoints = 60) {
  const svg = (name, attributes) => {
    const element = document.createElementNS("http://www.w3.org/2000/svg", name);
    for (const [key, value] of Object.entries(attributes)) element.setAttribute(key, value);
    return element;
  };
  const [width, height] = [240, 48];
  const max = Math.max(...values, 1e-9);
  const points = values.slice(-maxPoints).map((value, index, all) => {
    const x = width - ((all.length - 1 - index) * width) / (maxPoints - 1);
    return `${x.toFixed(1)},${(height - 1 - (value / max) * (height - 4)).toFixed(1)}`;
  });
  const element = svg("svg", { viewBox: `0 0 ${width} ${height}`, class: "chart", role: "img", "aria-label": label, preserveAspectRatio: "none" });
  if (points.length > 1) {
    const firstX = points[0].split(",")[0];
    element.append(svg("polygon", { points: `${firstX},${height} ${points.join(" ")} ${width},${height}` }));
    element.append(svg("polyline", { points: points.join(" ") }));
  }
  return element;
}

/**
 * Opens a modal form. Each entry of `fields` is [name, label, input attributes].
 * `onSubmit` receives the form values; if it throws, the dialog stays open and shows the error.
 * `toCommand` returns the equivalent CLI command for the current values.
 */
export function openFormDialog(title, fields, { onSubmit, submitLabel, description, toCommand, danger = false }) {
  const errorMessage = h("p", { class: "error", role: "alert" });
  const submit = async (event) => {
    event.preventDefault();
    errorMessage.textContent = "";
    try {
      await onSubmit(Object.fromEntries(new FormData(event.target)));
      dialog.close();
    } catch (error) {
      errorMessage.textContent = error.message;
    }
  };
  const input = ([name, label, attributes]) => h("label", {}, label, h("input", { name, autocomplete: "off", ...attributes }));
  const commandPreview = h("div", {});
  const updateCommand = (form) => toCommand && render(commandPreview, commandButton(toCommand(Object.fromEntries(new FormData(form)))));
  const dialog = h("dialog", { onclose: () => dialog.remove() },
    h("form", { onsubmit: submit, oninput: (event) => updateCommand(event.currentTarget) },
      h("h2", {}, title),
      description ? h("p", {}, description) : null,
      fields.map(input),
      commandPreview,
      errorMessage,
      h("div", { class: "actions" },
        h("button", { type: "button", onclick: () => dialog.close() }, "Cancel"),
        h("button", { class: danger ? "danger" : "primary" }, submitLabel))));
  document.body.append(dialog);
  updateCommand(dialog.querySelector("form"));
  dialog.showModal();
}
