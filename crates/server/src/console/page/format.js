// Formats numbers, times and users' text.

const WHOLE = new Intl.NumberFormat("en", { maximumFractionDigits: 0 });
const SHORT = new Intl.NumberFormat("en", { notation: "compact", maximumSignificantDigits: 3 });
const CLOCK = new Intl.DateTimeFormat("en", { timeStyle: "medium", hourCycle: "h23" });
const DAY = new Intl.DateTimeFormat("en", { dateStyle: "medium" });

/** @param {number} value */
export const count = (value) => WHOLE.format(value);

/** @param {number} value */
export const short = (value) => SHORT.format(value);

/** @param {number} value @param {string} noun */
export const plural = (value, noun) => `${count(value)} ${noun}${value === 1 ? "" : "s"}`;

/** @param {number} value */
export function bytes(value) {
  const units = ["B", "KiB", "MiB", "GiB", "TiB"];
  const power = Math.min(units.length - 1, Math.floor(Math.log2(Math.max(value, 1)) / 10));
  const scaled = value / 1024 ** power;
  return `${scaled < 100 ? short(scaled) : count(scaled)} ${units[power]}`;
}

/** @param {number} ms */
export const latency = (ms) => (ms < 999.5 ? `${short(ms)} ms` : `${short(ms / 1000)} s`);

/** @param {number} ms */
export function age(ms) {
  const minutes = Math.floor(ms / 60_000);
  if (minutes < 1) return "under 1 min";
  return minutes < 120 ? `${minutes} min` : `${count(Math.floor(minutes / 60))} h`;
}

/** @param {number} ms */
export const clock = (ms) => CLOCK.format(ms);

/** Returns the local time, with the date unless that is today. @param {string} iso */
export function dateTime(iso) {
  const ms = Date.parse(iso);
  return DAY.format(ms) === DAY.format() ? clock(ms) : `${DAY.format(ms)}, ${clock(ms)}`;
}

/** Turns a message of the server into a sentence. @param {string} text */
export const sentence = (text) =>
  text.trim().replace(/^[a-z](?=[a-z]* )/, (first) => first.toUpperCase()).replace(/[^.?!]$/, "$&.");

/** Escapes the characters that are invisible, or that would reorder the text around them. @param {string} text */
export const visible = (text) =>
  text.replace(/(?![\n\t]|\r\n)[\p{Cc}\p{Bidi_Control}\u200b\ufeff]/gu,
    (character) => `\\u${character.charCodeAt(0).toString(16).padStart(4, "0")}`);
