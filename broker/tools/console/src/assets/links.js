// URL fragments of the views that other views link to.

/** @param {string} name */
export const topicUrl = (name, tab = "") => `#/topics/${encodeURIComponent(name)}${tab && `/${tab}`}`;

/** @param {string} name */
export const groupUrl = (name) => `#/groups/${encodeURIComponent(name)}`;

/** @param {number} id */
export const brokerUrl = (id) => `#/brokers/${id}`;

/**
 * @param {string} subject
 * @param {Record<string, string>} [query]
 */
export const subjectUrl = (subject, query) =>
  `#/schemas/${encodeURIComponent(subject)}${query ? `?${new URLSearchParams(query)}` : ""}`;
