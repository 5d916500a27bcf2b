// Which topics share an event stream or a poll. A browser has six connections to a host, so there must be few requests,
// but their URLs must fit through proxies, and one refused topic must not stop the others.

/** @typedef {import("./course.js").End} End */

/** The length of a URL: nginx takes 8 KiB by default, and a node takes 32 KiB with the token. */
const USUAL = 7500, LONGEST = 15e3, SHORTEST = 500;
/** Rather than open more requests than this, longer URLs are tried. */
const REQUESTS = 4;
/** No request for one valid topic is longer, even with the data of a join. */
const LONGEST_SINGLE = 4500;

/** @param {End} why */
export const tooLong = ({ status }) => status === 414 || status === 431;

/** Makes the refusal of a URL final if it has one topic that cannot be valid. @template {End} T @param {T} why @param {string} url @returns {T} */
export const finalIfOversized = (why, url) => (tooLong(why) && url.length > LONGEST_SINGLE ? { ...why, advice: "give_up" } : why);

export function newGroups() {
  /** Topics that a node has served with the current token. @type {Set<string>} */
  const accepted = new Set();
  /** Topics that are left out while a refused one is searched for. @type {Set<string>} */
  const postponed = new Set();
  let limit = LONGEST;

  /** @param {Iterable<string>} topics */
  const searchIsOver = (topics) => [...topics].every((topic) => accepted.has(topic) || postponed.has(topic));

  return {
    /** The topics to ask for now. @param {string[]} topics */
    select(topics) {
      if (searchIsOver(topics)) postponed.clear();
      return topics.filter((topic) => !postponed.has(topic));
    },

    /**
     * Divides topics among requests.
     * @template T @param {T[]} items @param {(item: T) => number} length What an item adds to a URL. @param {number} base The length of the rest.
     */
    split(items, length, base) {
      const lengths = items.map(length), total = lengths.reduce((sum, one) => sum + one, 0);
      const room = Math.min(limit, Math.max(USUAL, base + total / REQUESTS + Math.max(...lengths))) - base;
      /** @type {T[][]} */
      const groups = [];
      let used = Infinity;
      items.forEach((item, index) => {
        if ((used += lengths[index]) > room) {
          groups.push([]);
          used = lengths[index];
        }
        groups[groups.length - 1].push(item);
      });
      return groups;
    },

    /** Whether the refusal is about the length of the URL, and shorter ones will be used. @param {End} why @param {string} url @param {number} count */
    shorten(why, url, count) {
      if (!tooLong(why) || count < 2 || url.length < 2 * SHORTEST) return false;
      limit = Math.min(limit, url.length > USUAL * 1.1 ? USUAL : url.length / 2);
      return true;
    },

    /** A node has served a topic. Returns whether it is time to ask for those that were left out. @param {string} topic @param {Iterable<string>} topics */
    accept(topic, topics) {
      accepted.add(topic);
      return postponed.size > 0 && searchIsOver(topics);
    },

    /** The request for a topic has changed; without a topic, the token has. @param {string} [topic] */
    forget(topic) {
      if (topic === undefined) return accepted.clear();
      accepted.delete(topic);
      postponed.delete(topic);
    },

    /**
     * The topics of a request that a refusal is about. An older node may not name the topic: then half of the candidates are
     * left out of the next request, and the result is empty.
     * @param {string[]} topics @param {End} why
     */
    blame(topics, { topic, code = "", field = "" }) {
      if (topic !== undefined && topics.includes(topic)) return [topic];
      if (!/^(invalid_topic|limit_exceeded|forbidden|unauthenticated)$/.test(code) && !/^(topic|from)$/.test(field)) return topics;
      if (topics.every((one) => accepted.has(one))) for (const one of topics) accepted.delete(one);
      const candidates = topics.filter((one) => !accepted.has(one));
      if (candidates.length === 1) return candidates;
      for (const one of candidates.slice(Math.ceil(candidates.length / 2))) postponed.add(one);
      return [];
    },
  };
}
