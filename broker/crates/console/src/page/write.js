// Writing a record by hand: a new one, or one like another.

import { post } from "./api.js";
import { command, h, show, word } from "./dom.js";

/** What was put into a field. What nobody has typed over stays as it was: a field has no bytes that are no text, and no \r. */
function field(name, label, given, lines) {
  const isBytes = given?.base64 !== undefined;
  const input = h("textarea", { name, rows: lines, placeholder: given === null ? "null" : isBytes ? "bytes that are no text" : "" }, given?.text ?? "");
  const isNull = h("input", { type: "checkbox", checked: given === null });
  input.addEventListener("input", () => { isNull.checked = false; });
  const shown = input.value;
  const read = () => {
    if (isNull.checked) return null;
    return input.value !== shown ? input.value : isBytes ? { base64: given.base64 } : given?.text ?? "";
  };
  return [h("div", {}, h("label", {}, label, input), h("label", {}, isNull, " null")), read];
}

/** `like`: a record with all that is in it. */
export function write(topic, like, done) {
  const [key, readKey] = field("key", "Key", like ? like.key : null, 1);
  const [value, readValue] = field("value", "Value", like ? like.value : { text: "" }, 8);
  const partition = h("input", { name: "partition", type: "number", min: 0, placeholder: "as the key says" });
  const headers = like?.headers.map(([name, content]) => ({ key: name, value: content && (content.text ?? { base64: content.base64 }) })) ?? [];
  const error = h("p", { class: "error", role: "alert" });
  const submit = async (event) => {
    event.preventDefault();
    error.textContent = "";
    try {
      const chosen = partition.value === "" ? null : Number(partition.value);
      await post(`topics/${encodeURIComponent(topic)}/records`, { partition: chosen, key: readKey(), value: readValue(), headers });
      dialog.close();
      done();
    } catch (failure) {
      error.textContent = failure.message;
    }
  };
  const equivalent = h("div", {});
  // What one line cannot say is left to the page.
  const same = () => {
    const [itsKey, itsValue] = [readKey(), readValue()];
    const isLine = typeof itsValue === "string" && !/[\r\n]/.test(itsValue) && (itsKey === null || typeof itsKey === "string") && !headers.length;
    show(equivalent, isLine && command(["echo", word(itsValue), "| barnabas produce", word(topic), itsKey !== null && `-k ${word(itsKey)}`, partition.value && `-p ${partition.value}`].filter(Boolean).join(" ")));
  };
  const dialog = h("dialog", { class: "wide", onclose: () => dialog.remove() }, h("form", { onsubmit: submit, oninput: same },
    h("h2", {}, `Write to ${topic}`), key, value, h("label", {}, "Partition", partition),
    headers.length ? h("p", { class: "quiet" }, `With the headers ${headers.map(({ key: name }) => name).join(", ")}`) : null,
    equivalent,
    error,
    h("div", { class: "actions" }, h("button", { type: "button", onclick: () => dialog.close() }, "Cancel"), h("button", { class: "primary" }, "Write"))));
  document.body.append(dialog);
  same();
  dialog.showModal();
}
