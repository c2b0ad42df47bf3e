// The dialog that produces a single record, optionally as a copy of an existing record.

import { post } from "./api.js";
import { commandButton, h, render, shellQuote } from "./dom.js";

/**
 * Returns the editor for a key or value, and a function that reads its content.
 * An unedited field yields the original bytes, because a textarea cannot hold binary data or \r.
 */
function payloadEditor(name, label, initial, rows) {
  const isBinary = initial?.base64 !== undefined;
  const input = h("textarea", { name, rows, placeholder: initial === null ? "null" : isBinary ? "binary data" : "" }, initial?.text ?? "");
  const nullCheckbox = h("input", { type: "checkbox", checked: initial === null });
  input.addEventListener("input", () => { nullCheckbox.checked = false; });
  const uneditedValue = input.value;
  const read = () => {
    if (nullCheckbox.checked) return null;
    return input.value !== uneditedValue ? input.value : isBinary ? { base64: initial.base64 } : initial?.text ?? "";
  };
  return [h("div", {}, h("label", {}, label, input), h("label", {}, nullCheckbox, " null")), read];
}

/** `template` is null or a record whose key and value are not truncated. */
export function openProduceDialog(topic, template, onProduced) {
  const [keyEditor, readKey] = payloadEditor("key", "Key", template ? template.key : null, 1);
  const [valueEditor, readValue] = payloadEditor("value", "Value", template ? template.value : { text: "" }, 8);
  const partitionInput = h("input", { name: "partition", type: "number", min: 0, placeholder: "Automatic (by key)" });
  const headers = template?.headers.map(([name, content]) => ({ key: name, value: content && (content.text ?? { base64: content.base64 }) })) ?? [];
  const errorMessage = h("p", { class: "error", role: "alert" });
  const submit = async (event) => {
    event.preventDefault();
    errorMessage.textContent = "";
    try {
      const partition = partitionInput.value === "" ? null : Number(partitionInput.value);
      await post(`topics/${encodeURIComponent(topic)}/records`, { partition, key: readKey(), value: readValue(), headers });
      dialog.close();
      onProduced();
    } catch (error) {
      errorMessage.textContent = error.message;
    }
  };
  const commandPreview = h("div", {});
  // The command is shown only for a record that `echo` can express: one line of text without headers.
  const updateCommand = () => {
    const [key, value] = [readKey(), readValue()];
    const isSingleLine = typeof value === "string" && !/[\r\n]/.test(value) && (key === null || typeof key === "string") && !headers.length;
    render(commandPreview, isSingleLine && commandButton(["echo", shellQuote(value), "| barnabas produce", shellQuote(topic), key !== null && `-k ${shellQuote(key)}`, partitionInput.value && `-p ${partitionInput.value}`].filter(Boolean).join(" ")));
  };
  const dialog = h("dialog", { class: "wide", onclose: () => dialog.remove() }, h("form", { onsubmit: submit, oninput: updateCommand },
    h("h2", {}, `Produce to ${topic}`), keyEditor, valueEditor, h("label", {}, "Partition", partitionInput),
    headers.length ? h("p", { class: "muted" }, `Headers: ${headers.map(({ key: name }) => name).join(", ")}`) : null,
    commandPreview,
    errorMessage,
    h("div", { class: "actions" }, h("button", { type: "button", onclick: () => dialog.close() }, "Cancel"), h("button", { class: "primary" }, "Produce"))));
  document.body.append(dialog);
  updateCommand();
  dialog.showModal();
}
