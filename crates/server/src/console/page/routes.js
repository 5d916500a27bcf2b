// The addresses of the pages. They are in the URL's fragment, so that every page can be linked to.

import { code, h } from "./dom.js";

/** @param {string} page @param {Record<string, string>} [query] */
export function href(page, query = {}) {
  const search = new URLSearchParams(Object.entries(query).filter(([, value]) => value)).toString();
  return `#/${page}${search && "?"}${search}`;
}

export function currentRoute() {
  const [page, ...search] = location.hash.slice(2).split("?");
  return { page, query: new URLSearchParams(search.join("?")) };
}

/** Links to a topic, or for a pattern to the topics that begin like it. @param {string} topic */
export function topicLink(topic) {
  const [prefix] = topic.split(/[*>]/);
  return h("a", { href: href("topics", prefix === topic ? { topic } : { prefix }) }, code(topic));
}

/** @param {string} subject @param {string} [topic] */
export const userLink = (subject, topic = "") => h("a", { href: href("users", { subject, topic }) }, code(subject));
