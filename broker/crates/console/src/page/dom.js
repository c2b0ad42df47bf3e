// Making elements. Text is always put in as text: what records and names hold is never read as HTML.

/** h("a", {href: "#/"}, "Home"); functions are listeners: {onclick: () => ...}. */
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

export function show(parent, ...children) {
  parent.replaceChildren(...children.flat(Infinity).filter(Boolean));
}

/** The command that does the same, to be taken along by a click. */
export function command(text) {
  const copy = async (event) => {
    await navigator.clipboard?.writeText(text);
    const button = event.currentTarget;
    button.classList.add("copied");
    setTimeout(() => button.classList.remove("copied"), 900);
  };
  return h("button", { class: "command", type: "button", title: "The same on the command line; click to copy", onclick: copy }, text);
}

/** A word of a command, quoted where the shell would take it apart. */
export function word(text) {
  return /^[\w@%+=:,./-]+$/.test(text) ? text : `'${text.replaceAll("'", `'\\''`)}'`;
}

/** A small chart of the last values, as wide as there is room. */
export function chart(values, label, places = 60) {
  const svg = (name, attributes) => {
    const element = document.createElementNS("http://www.w3.org/2000/svg", name);
    for (const [key, value] of Object.entries(attributes)) element.setAttribute(key, value);
    return element;
  };
  const [width, height] = [240, 48];
  const highest = Math.max(...values, 1e-9);
  const points = values.slice(-places).map((value, at, all) => {
    const x = width - ((all.length - 1 - at) * width) / (places - 1);
    return `${x.toFixed(1)},${(height - 1 - (value / highest) * (height - 4)).toFixed(1)}`;
  });
  const element = svg("svg", { viewBox: `0 0 ${width} ${height}`, class: "chart", role: "img", "aria-label": label, preserveAspectRatio: "none" });
  if (points.length > 1) {
    const first = points[0].split(",")[0];
    element.append(svg("polygon", { points: `${first},${height} ${points.join(" ")} ${width},${height}` }));
    element.append(svg("polyline", { points: points.join(" ") }));
  }
  return element;
}

/**
 * Asks for something in a window of its own. `fields`: [name, label, attributes of the input]. `same` gives the command
 * that does the same with what is typed.
 */
export function ask(title, fields, { done, says, about, same, danger = false }) {
  const error = h("p", { class: "error", role: "alert" });
  const submit = async (event) => {
    event.preventDefault();
    error.textContent = "";
    try {
      await done(Object.fromEntries(new FormData(event.target)));
      window.close();
    } catch (failure) {
      error.textContent = failure.message;
    }
  };
  const input = ([name, label, attributes]) => h("label", {}, label, h("input", { name, autocomplete: "off", ...attributes }));
  const equivalent = h("div", {});
  const typed = (form) => same && show(equivalent, command(same(Object.fromEntries(new FormData(form)))));
  const window = h("dialog", { onclose: () => window.remove() },
    h("form", { onsubmit: submit, oninput: (event) => typed(event.currentTarget) },
      h("h2", {}, title),
      about ? h("p", {}, about) : null,
      fields.map(input),
      equivalent,
      error,
      h("div", { class: "actions" },
        h("button", { type: "button", onclick: () => window.close() }, "Cancel"),
        h("button", { class: danger ? "danger" : "primary" }, says))));
  document.body.append(window);
  typed(window.querySelector("form"));
  window.showModal();
}
