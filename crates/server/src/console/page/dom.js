// The building blocks of the pages. Strings always become text nodes, and are never parsed as HTML.

import { dateTime, sentence, visible } from "./format.js";

/** @param {Child[]} children */
const present = (children) => children.flatMap((child) => child || []);

/**
 * @template {keyof HTMLElementTagNameMap} Tag
 * @param {Tag} tag @param {Record<string, string>} [attributes] @param {Child[]} children
 */
export function h(tag, attributes = {}, ...children) {
  const element = document.createElement(tag);
  for (const [name, value] of Object.entries(attributes)) element.setAttribute(name, value);
  element.append(...present(children));
  return element;
}

/**
 * Replaces only the children that differ, so that a refresh keeps the focus and the selection. Listeners are not
 * compared: elements that look the same must do the same.
 * @param {Element} parent @param {Child[]} children
 */
export function update(parent, ...children) {
  const fresh = present(children).map((child) => (typeof child === "string" ? new Text(child) : child));
  const old = [...parent.childNodes];
  for (const [index, node] of fresh.entries()) {
    if (!old[index]) parent.append(node);
    else if (!old[index].isEqualNode(node)) old[index].replaceWith(node);
  }
  for (const node of old.slice(fresh.length)) node.remove();
}

/** Shows a name that a user chose. @param {string} text */
export const code = (text) => h("code", {}, visible(text));

/** Shows a sentence in which backticks enclose code. @param {string} text */
export const prose = (text) =>
  sentence(text).split(/`([^`]+)`/).map((part, index) => (index % 2 ? code(part) : visible(part)));

/** @param {Child[]} children */
export const hint = (...children) => h("p", { class: "hint" }, ...children);

/** @param {Child[]} children */
export const empty = (...children) => h("p", { class: "empty" }, ...children);

export const loading = () => h("p", { class: "empty loading" }, "Loading…");

/** @param {Child[]} children */
export const row = (...children) => h("div", { class: "row" }, ...children);

/** @param {Tone} tone @param {string} text */
export const badge = (tone, text) => h("span", { class: `badge ${tone}` }, visible(text));

/** @param {string} iso */
export const time = (iso) => h("time", { datetime: iso, title: iso }, dateTime(iso));

/** @param {Tone} tone @param {string} title @param {Child[]} children */
export const notice = (tone, title, ...children) =>
  h("div", { class: `notice ${tone}` }, h("strong", {}, title), ...children);

/** @param {string} title @param {unknown} error */
export const errorNotice = (title, error) =>
  notice("bad", title, h("p", { role: "alert" }, ...prose(error instanceof Error ? error.message : String(error))));

/** @param {Child} title @param {Child} subtitle @param {Child[]} actions */
export const heading = (title, subtitle, ...actions) =>
  h("div", { class: "heading" }, h("div", {}, h("h1", {}, title), hint(subtitle)), actions.length > 0 && row(...actions));

/** @param {string} title @param {Child[]} children */
export const card = (title, ...children) =>
  h("section", { class: "card", "aria-label": title }, h("h2", {}, title), ...children);

/** @param {string} label @param {() => unknown} onClick @param {Record<string, string>} [attributes] */
export function button(label, onClick, attributes = {}) {
  const element = h("button", { type: "button", ...attributes }, label);
  element.addEventListener("click", onClick);
  return element;
}

/** @param {string} label */
export const submit = (label) => h("button", { class: "primary" }, label);

/** @param {Record<string, string>} attributes */
export const input = (attributes) =>
  h("input", { autocomplete: "off", autocapitalize: "off", spellcheck: "false", ...attributes });

/** @param {string} label @param {HTMLElement} control */
export const field = (label, control) => h("label", {}, h("span", {}, label), control);

/** @param {string} layout @param {() => unknown} onSubmit @param {Child[]} children */
export function form(layout, onSubmit, ...children) {
  const element = h("form", { class: layout }, ...children);
  element.addEventListener("submit", (event) => {
    event.preventDefault();
    onSubmit();
  });
  return element;
}

/**
 * Builds a table, whose rows become lists of labelled values on a narrow screen.
 * @template Row
 * @param {Row[]} rows @param {Record<string, (row: Row) => Child>} columns
 */
export function table(rows, columns) {
  const entries = Object.entries(columns);
  /** @param {Row} item */
  const cells = (item) => entries.map(([label, cell]) => h("td", { "data-label": label }, cell(item) || "–"));
  return h("table", {},
    h("thead", {}, h("tr", {}, ...entries.map(([label]) => h("th", { scope: "col" }, label)))),
    h("tbody", {}, ...rows.map((item) => h("tr", {}, ...cells(item)))));
}

/** @param {string} layout @param {[Child, Child][]} pairs */
export const facts = (layout, pairs) =>
  h("dl", { class: layout }, ...pairs.map(([term, value]) => h("div", {}, h("dt", {}, term), h("dd", {}, value))));
