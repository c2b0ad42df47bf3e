// URL fragments of the views that other views link to.

/** @param {string} name */
export const topicUrl = (name, tab = "") => `#/topics/${encodeURIComponent(name)}${tab && `/${tab}`}`;

/** @param {string} name */
export const groupUrl = (name) => `#/groups/${encodeURIComponent(name)}`;

/** @param {number} id */
export const brokerUrl = (id) => `#/brokers/${id}`;
