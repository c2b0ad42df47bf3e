// The dialog that produces a single record, optionally as a copy of an existing record.

import { post } from "./api.js";
import { openFormDialog } from "./dialog.js";
import { shellArguments, shellQuote } from "./dom.js";
import { formatJson } from "./format.js";
import { isBinary, toJsonRecord } from "./record.js";
import { topicPath } from "./topic-actions.js";

/** @typedef {ReturnType<typeof toJsonRecord>} JsonRecord */

const COMMAND_LENGTH_MAX = 10_000;

const BINARY_PLACEHOLDER = "(binary data)";

/**
 * Returns the text that a form field shows for a key or value. A textarea cannot hold binary data or \r.
 * @param {Api.Bytes | null} content
 */
const fieldText = (content) =>
  content === null
    ? ""
    : typeof content === "string" && !isBinary(content)
      ? content.replace(/\r\n?/g, "\n")
      : BINARY_PLACEHOLDER;

/** @param {JsonRecord["headers"][number]} header */
const headerLine = ({ key, value }) =>
  (value === null ? fieldText(key) : `${fieldText(key)}=${fieldText(value)}`).replaceAll("\n", "\\n");

/** @param {FullRecord | null} template */
const originalRecord = (template) => (template ? toJsonRecord(template) : { key: null, value: "", headers: [] });

/**
 * Returns the initial text of a field. Data with a schema is edited as JSON.
 * @param {FullRecord | null} template
 * @param {"key" | "value"} name
 */
function initialText(template, name) {
  const json = template?.[`${name}_document`]?.json;
  if (json === undefined) return fieldText(originalRecord(template)[name]);
  return (name === "value" && formatJson(json)?.textContent) || json;
}

/**
 * Returns the record that the form describes. Unedited fields and header lines keep the exact bytes of `template`, and
 * an edited field keeps its schema.
 * @param {FormValues} values
 * @param {FullRecord | null} template
 */
function readRecord(values, template) {
  const original = originalRecord(template);
  const unused = [...original.headers];
  /** @param {string} line */
  const header = (line) => {
    const index = unused.findIndex((candidate) => headerLine(candidate) === line);
    if (index >= 0) return unused.splice(index, 1)[0];
    // rpk and curl write a header as NAME:VALUE. A name that contains a colon is still possible as NAME=VALUE.
    const withColon = line.match(/^([^=:]+):(\s.*|[^=]*)$/s);
    if (withColon) return { key: withColon[1].trim(), value: withColon[2].trim() };
    const [key, value = null] = line.split(/=(.*)/s, 2);
    return { key, value };
  };
  /** @param {"key" | "value"} name */
  const keepsBytes = (name) =>
    values[name] === initialText(template, name) && !(values.encode && template?.[`${name}_document`]);
  /** @param {"key" | "value"} name */
  const schema = (name) =>
    values[name] && !values.encode && !keepsBytes(name) ? template?.[`${name}_document`]?.schema : undefined;
  return {
    key: keepsBytes("key") ? original.key : values.key || null,
    value: values.tombstone ? null : keepsBytes("value") ? (original.value ?? "") : values.value,
    key_schema: schema("key"),
    value_schema: schema("value"),
    headers: values.headers
      .split("\n")
      .filter((line) => line.trim())
      .map(header),
  };
}

/**
 * @param {string} topic
 * @param {ReturnType<typeof readRecord>} record
 * @param {FormValues} values
 * @param {number | null} partition
 */
function produceCommand(topic, record, { encode }, partition) {
  const hasSchema = record.key_schema !== undefined || record.value_schema !== undefined;
  /** @param {unknown[]} options */
  const command = (options) =>
    `barnabas produce ${shellArguments(topic, [partition !== null && `-p ${partition}`, (encode || hasSchema) && "--schema", ...options])}`;
  // Shells differ in how echo treats backslashes, and a leading hyphen would start an option.
  /**
   * @param {unknown} text
   * @returns {text is string}
   */
  const isPlain = (text) => typeof text === "string" && /^[^-]/.test(text) && !/[\\\0-\x1f]/.test(text);
  const { key, value, headers } = record;
  const json = JSON.stringify(record);
  if (hasSchema || json.length > COMMAND_LENGTH_MAX) return `${command(["--from-json"])} FILE`;
  if (
    !isPlain(value) ||
    (key !== null && !isPlain(key)) ||
    !headers.every((header) => isPlain(header.key) && !/[=:]/.test(header.key) && isPlain(header.value))
  ) {
    // With --schema, the CLI expects JSON documents instead of strings that contain them.
    if (encode) return `${command(["--from-json"])} FILE`;
    return `printf '%s\\n' ${shellQuote(json)} | ${command(["--from-json"])}`;
  }
  const options = [
    key !== null && `-k ${shellQuote(key)}`,
    ...headers.map((header) => `-H ${shellQuote(headerLine(header))}`),
  ];
  return `echo ${shellQuote(value)} | ${command(options)}`;
}

/**
 * `template` is null or a record whose key, value and headers are not truncated.
 * @param {string} topic
 * @param {FullRecord | null} template
 * @param {() => void} onProduced
 */
export function openProduceDialog(topic, template, onProduced) {
  const original = originalRecord(template);
  /** @param {JsonDocument | undefined} decoded */
  const schemaHint = (decoded) => decoded && `If you edit this JSON, it is encoded with schema ${decoded.schema}.`;
  // Clients hash keys differently, so only the original's partition is known to hold its key.
  /** @param {FormValues} values */
  const partitionOf = ({ partition, key }) =>
    partition !== "" ? Number(partition) : template && key === initialText(template, "key") ? template.partition : null;
  openFormDialog(
    `Produce to ${topic}`,
    [
      {
        name: "key",
        label: "Key",
        type: "textarea",
        rows: 1,
        value: initialText(template, "key"),
        hint: schemaHint(template?.key_document),
        placeholder: original.key === "" ? "Empty key" : "No key",
      },
      {
        name: "value",
        label: "Value",
        type: "textarea",
        rows: 7,
        value: initialText(template, "value"),
        hint: template?.is_undecodable
          ? "The original cannot be decoded. To replace it, enter JSON and encode it with the topic's latest schemas."
          : schemaHint(template?.value_document),
        autofocus: true,
        when: ({ tombstone }) => !tombstone,
      },
      { name: "tombstone", label: "Null value (tombstone)", type: "checkbox", value: original.value === null },
      { name: "encode", label: "Encode JSON with the topic's latest schemas", type: "checkbox" },
      {
        name: "headers",
        label: "Headers",
        type: "textarea",
        rows: 2,
        value: original.headers.map(headerLine).join("\n"),
        placeholder: "content-type=application/json",
        hint: "One NAME=VALUE or NAME: VALUE per line. A name alone has a null value.",
      },
      {
        name: "partition",
        label: "Partition",
        type: "number",
        min: 0,
        placeholder: template ? `${template.partition}, or automatic if you change the key` : "Automatic (by key)",
        hint: template
          ? null
          : 'Keys are hashed as by the Java client. To replace or delete a key that another client wrote, use "Produce a copy" on its record.',
      },
    ],
    {
      submitLabel: "Produce",
      wide: true,
      toCommand: (values) => produceCommand(topic, readRecord(values, template), values, partitionOf(values)),
      onSubmit: async (values) => {
        const position = await post(`${topicPath(topic)}/records`, {
          ...readRecord(values, template),
          encode: values.encode,
          partition: partitionOf(values),
        });
        onProduced();
        return position;
      },
      success: (_, { partition, offset }) => `Produced a record to partition ${partition} at offset ${offset}.`,
    },
  );
}
