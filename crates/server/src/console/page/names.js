// Compares topics with patterns, and positions with each other.

/** @param {string} pattern a pattern, or the name of a topic @param {string} topic */
export function matches(pattern, topic) {
  if (/^[*>]/.test(pattern) && topic.startsWith("$")) return false;
  const [wanted, segments] = [pattern.split("."), topic.split(".")];
  const fits = wanted.at(-1) === ">" ? segments.length >= wanted.length : segments.length === wanted.length;
  return fits && wanted.every((segment, index) => ["*", ">", segments[index]].includes(segment));
}

/** Returns the number of messages in a position's epoch, up to and including it. @param {string} position */
export const offset = (position) => Number(position.split("-")[1]);

/** Returns how many messages of the epoch of `to` come after `from`, up to `to`. @param {string} from @param {string} to */
export const distance = (from, to) => offset(to) - (from.split("-")[0] === to.split("-")[0] ? offset(from) : 0);
