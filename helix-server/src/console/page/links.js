// The addresses of pages.

/** @param {(string | number)[]} parts */
const link = (...parts) => `#/${parts.map(encodeURIComponent).join("/")}`;

/** @param {string} topic */
export const topicLink = (topic) => link("topics", topic);

/** @param {string} group */
export const groupLink = (group) => link("groups", group);

/**
 * @param {string} topic
 * @param {Record<string, string>} search The fields of the search form.
 */
export function messagesLink(topic, search = {}) {
  const query = new URLSearchParams(search).toString();
  return link("topics", topic, "messages") + (query && `?${query}`);
}

/**
 * @param {string} topic
 * @param {{ partition: number, offset: number }} place
 */
export const messageLink = (topic, { partition, offset }) =>
  link("topics", topic, "messages", partition, offset);

/** What follows the `?` in the address of this page. */
export const parameters = () => Object.fromEntries(new URLSearchParams(location.hash.replace(/^[^?]*/, "")));
