// Form fields that select a topic or some of its partitions, like the CLI's TOPIC[:N,N] arguments.

/** The attributes of a text field that holds comma-separated numbers. */
export const NUMBER_LIST = {
  pattern: "\\s*\\d{1,9}(\\s*,\\s*\\d{1,9})*\\s*",
  title: "Numbers separated by commas, such as 1,2",
};

/** @param {string} text */
export const parseNumbers = (text) => (text.match(/\d+/g) ?? []).map(Number);

/**
 * Returns the fields `topic` and `partitions`. `topic` holds further properties of the first field.
 * @param {Partial<Field>} topic
 * @returns {Field[]}
 */
export const selectionFields = (topic, partitions = "") => [
  { name: "topic", label: "Topic", half: true, ...topic },
  {
    name: "partitions",
    label: "Partitions",
    half: true,
    value: partitions,
    placeholder: "All, or a list such as 0,3",
    ...NUMBER_LIST,
    when: (values) => values.topic !== "",
  },
];

/**
 * Returns the selection as fields of an API request.
 * @param {FormValues} values
 */
export const selectionRequest = ({ topic, partitions }) => ({
  topic: topic.trim() || null,
  partitions: parseNumbers(partitions),
});

/**
 * Returns the selection as an unquoted CLI argument, or an empty string if no topic is selected.
 * @param {FormValues} values
 */
export function selectionArgument(values) {
  const { topic, partitions } = selectionRequest(values);
  if (topic === null) return "";
  return partitions.length > 0 ? `${topic}:${partitions.join(",")}` : topic;
}
