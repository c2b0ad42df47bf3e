// Modal forms with an optional preview step and the equivalent CLI command.

import { notify, selectOptions } from "./components.js";
import { commandButton, h, render, showDialog } from "./dom.js";

/** @param {Field} field */
function createField({
  name,
  label,
  type = "text",
  value,
  options = [],
  suggestions,
  hint,
  half,
  when,
  ...attributes
}) {
  const listId = suggestions && `suggestions-${name}`;
  const isCheckbox = type === "checkbox";
  /** @type {HTMLInputElement | HTMLSelectElement | HTMLTextAreaElement} */
  let input;
  if (type === "select") input = h("select", { name, ...attributes }, selectOptions(options, value));
  else if (type === "textarea")
    input = h("textarea", { name, rows: 4, spellcheck: "false", ...attributes }, String(value ?? ""));
  else
    input = h("input", {
      name,
      type,
      autocomplete: "off",
      list: listId,
      [isCheckbox ? "checked" : "value"]: value,
      ...attributes,
    });
  const element = h(
    "label",
    { class: isCheckbox ? "check" : half ? "half" : null },
    isCheckbox ? [input, label] : [label, input],
    suggestions ? h("datalist", { id: listId }, selectOptions(suggestions)) : null,
    hint ? h("small", {}, hint) : null,
  );
  const read = () => (isCheckbox ? input.matches(":checked") && !element.hidden : element.hidden ? "" : input.value);
  /** @param {FormValues} values */
  const applyCondition = (values) => {
    // A disabled input is exempt from validation.
    if (when) input.disabled = element.hidden = !when(values);
  };
  return { name, element, read, applyCondition };
}

/**
 * Returns a field that is valid only if it contains `text`.
 * @param {string} text
 */
function confirmationField(text) {
  const validate = () => input.setCustomValidity(input.value === text ? "" : `Type ${text} to confirm.`);
  const input = h("input", { name: "confirmation", autocomplete: "off", required: true, oninput: validate });
  return h("label", {}, "Type ", h("strong", {}, text), " to confirm", input);
}

/**
 * Opens a modal form. The callbacks receive the form values, and the dialog displays the errors that they throw.
 * @template Result
 * @param {string} title
 * @param {Field[]} fieldOptions
 * @param {DialogOptions<Result>} options
 */
export function openFormDialog(
  title,
  fieldOptions,
  { description, submitLabel, danger, wide, toCommand, preview, warn, confirmText, onSubmit, success },
) {
  const fields = fieldOptions.filter(Boolean).map(createField);
  const readValues = () =>
    /** @type {FormValues} */ (Object.fromEntries(fields.map((field) => [field.name, field.read()])));
  const fieldSet = h(
    "fieldset",
    { class: "fields" },
    fields.map((field) => field.element),
  );
  const [effect, confirmation, command] = [h("div", { class: "preview" }), h("div", {}), h("div", {})];
  const errorMessage = h("p", { class: "error", role: "alert" });
  const backButton = h("button", { type: "button", onclick: () => showStep(null) }, "Back");
  const submitButton = h("button", {});
  let [needsPreview, isWarningShown] = [false, false];

  /** @param {Child} previewContent */
  const showStep = (previewContent) => {
    const isPreviewShown = previewContent !== null;
    needsPreview = Boolean(preview) && !isPreviewShown;
    isWarningShown = Boolean(warn) && isPreviewShown;
    fieldSet.hidden = isPreviewShown || fields.length === 0;
    backButton.hidden = !isPreviewShown || fields.length === 0;
    errorMessage.textContent = "";
    render(effect, previewContent);
    render(confirmation, confirmText && !needsPreview && confirmationField(confirmText));
    submitButton.textContent = needsPreview ? "Preview" : submitLabel;
    submitButton.className = `submit ${(danger && !needsPreview) || isWarningShown ? "danger" : "primary"}`;
  };
  const onInput = () => {
    for (const field of fields) field.applyCondition(readValues());
    const text = toCommand?.(readValues());
    render(command, text && commandButton(text));
  };
  /** @param {Event} [event] */
  const submit = async (event) => {
    event?.preventDefault();
    const values = readValues();
    errorMessage.textContent = "";
    // The fields are locked, so that the submitted values are the ones that were previewed.
    submitButton.disabled = fieldSet.disabled = true;
    try {
      if (preview && needsPreview) {
        showStep((await preview(values)) ?? "");
        // The command may depend on the result of the preview.
        return onInput();
      }
      const warning = !isWarningShown && (await warn?.(values));
      if (warning) return showStep(warning);
      const result = await onSubmit(values);
      dialog.close();
      if (success) notify(typeof success === "function" ? success(values, result) : success);
    } catch (error) {
      errorMessage.textContent = error.message;
    } finally {
      submitButton.disabled = fieldSet.disabled = false;
      confirmation.querySelector("input")?.focus();
    }
  };
  // The second click of a double click on "Preview" must not confirm the action.
  submitButton.addEventListener("click", (event) => event.detail > 1 && event.preventDefault());
  fieldSet.addEventListener("input", onInput);

  const dialog = h(
    "dialog",
    { class: wide ? "wide" : null, "aria-label": title },
    h(
      "form",
      { onsubmit: submit },
      h("h2", {}, title),
      description ? h("p", { class: "muted" }, description) : null,
      fieldSet,
      effect,
      confirmation,
      command,
      errorMessage,
      h(
        "div",
        { class: "actions" },
        h("button", { type: "button", onclick: () => dialog.close() }, "Cancel"),
        backButton,
        submitButton,
      ),
    ),
  );
  showStep(null);
  onInput();
  showDialog(dialog);
  if (preview && fields.length === 0) submit();
}
