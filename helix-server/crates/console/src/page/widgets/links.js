// The addresses of pages.

/** @param {(string | number)[]} parts */
const link = (...parts) => `#/${parts.map(encodeURIComponent).join("/")}`;

/** @param {Record<string, string>} fields */
const query = (fields) => String(new URLSearchParams(fields)).replace(/^(?=.)/, "?");

/** @param {string} topic */
export const topicLink = (topic) => link("topics", topic);

/** @param {(string | number)[]} parts A subject, and versions of it. */
export const subjectLink = (...parts) => link("schemas", ...parts);

/** @param {string} group */
export const groupLink = (group) => link("groups", group);

/** @param {string} group */
export const groupSettingsLink = (group) => link("groups", group, "settings");

/** @param {number | "all"} node */
export const nodeLink = (node) => link("nodes", node);

/**
 * @param {string} topic
 * @param {Record<string, string>} search The fields of the search form.
 */
export const messagesLink = (topic, search = {}) => link("topics", topic, "messages") + query(search);

/**
 * @param {string} topic
 * @param {{ partition: number, offset: number }} place
 * @param {Record<string, string>} decoders
 */
export const messageLink = (topic, { partition, offset }, decoders = {}) =>
  link("topics", topic, "messages", partition, offset) + query(decoders);

/** What follows the `?` in the address of this page. */
export const parameters = () => Object.fromEntries(new URLSearchParams(location.hash.replace(/^[^?]*/, "")));
