// The parts that views are made of.

import { h } from "./dom.js";
import { date, number, relative, sum, tone } from "./format.js";

export const link = (href, ...text) => h("a", { href }, text);
export const mono = (text) => h("span.mono", text);
export const muted = (text) => h("span.muted", text);
export const empty = (...text) => h("p.empty", text);
export const badge = (status, text = status) => h("span.badge", { class: tone(status) }, text);
export const tags = (words) => words.map((each) => h("span.tag", each));
export const notice = (kind, ...text) => h(".notice", { class: kind, role: kind.startsWith("bad") ? "alert" : null }, text);

/** A message of the servers, with its commands set off. */
export const marked = (text) => text.split(/`([^`]+)`/).map((part, at) => (at % 2 ? h("code", part) : part));

export function ago(time) {
  return time ? h("time", { title: date(time).toLocaleString() }, relative(time)) : "";
}

/** A link from a job file; only one to a web page can be followed. */
export function outside(url, text) {
  if (!/^https?:\/\//i.test(url)) return muted(`${text}: ${url}`);
  return h("a", { href: url, rel: "noopener noreferrer", target: "_blank" }, text, " ↗");
}

export function heading(title, { crumbs = [], status, note, actions } = {}) {
  return h("header.heading",
    h("div",
      crumbs.length > 0 && h("nav.crumbs", { "aria-label": "Breadcrumb" }, crumbs.map((each) => [each, " / "])),
      h(".title", h("h1", title), status),
      note && h("p.muted", note)),
    h(".actions", actions));
}

export function card(title, body, aside) {
  return h("section.card", title && h("header", h("h2", title), h(".actions", aside)), body);
}

/** Pairs of a name and a value; those without a value are left out. */
export function facts(pairs) {
  const shown = pairs.filter(([, value]) => value || value === 0);
  return h("dl.facts", shown.map(([name, value]) => h("div", h("dt", name), h("dd", value))));
}

/** `items`: the text, the URL, and whether it is the current one. */
export function tabs(items) {
  return h("nav.tabs", { "aria-label": "Views" },
    items.map(([text, href, isCurrent]) => h("a", { href, "aria-current": isCurrent && "page" }, text)));
}

export function button(text, onclick, { kind, refusal } = {}) {
  return h("button", { type: "button", class: kind, onclick, disabled: !!refusal, title: refusal || null }, text);
}

export function select(label, value, options, take) {
  const pairs = options.map((each) => (Array.isArray(each) ? each : [each, each]));
  return h("select", { "aria-label": label, value, onchange: (event) => take(event.target.value) },
    pairs.map(([each, text]) => h("option", { value: each }, text)));
}

export function searchBox(label, value, take) {
  const oninput = (event) => take(event.target.value);
  return h("input", { type: "search", "aria-label": label, placeholder: label, value, oninput });
}

export const field = (label, input, hint) => h("label.field", h("span", label), input, hint && h("small.muted", hint));

/**
 * A column has a `title` and `cell(row)`. `class` may be `number`, and `wide` for one that a phone leaves out.
 * `sorting`: the current `sort` and `reverse`, and `by(name)` for the columns that have `sort`.
 */
export function table(columns, rows, nothing = "None.", sorting = null) {
  if (!rows.length) return empty(nothing);
  const shown = columns.filter(Boolean);
  const head = ({ title, sort, class: classes }) => {
    const order = sort && sorting?.sort === sort && (sorting.reverse ? "descending" : "ascending");
    const text = sort && sorting ? button(title, () => sorting.by(sort)) : title;
    return h("th", { scope: "col", class: classes, "aria-sort": order }, text);
  };
  const line = (row) => h("tr", shown.map((each) => h("td", { class: each.class }, each.cell(row))));
  return h(".scroll", h("table", h("thead", h("tr", shown.map(head))), h("tbody", rows.map(line))));
}

export function pairs(values, nothing) {
  const columns = [{ title: "Key", cell: ([key]) => mono(key) }, { title: "Value", class: "text", cell: ([, value]) => value }];
  return table(columns, Object.entries(values ?? {}).sort(), nothing);
}

export function meter(part, whole, text, kind) {
  const share = whole ? Math.min(100, (100 * part) / whole) : 0;
  const fill = h("i", { class: kind ?? (share >= 90 ? "warn" : "accent"), style: `width:${share}%` });
  return h("span.meter", h("span.bar", { "aria-hidden": "true" }, fill), h("span", text));
}

/** Counts by status as one bar, with a legend. `href(status)` makes links of it, and `tone(status)` colours it. */
export function stacked(counts, href, tone) {
  const rank = ([status]) => ["good", "busy", "warn", "bad", "quiet"].indexOf(tone(status));
  const shown = Object.entries(counts ?? {}).filter(([, count]) => count > 0).sort((a, b) => rank(a) - rank(b));
  const total = sum(shown.map(([, count]) => count));
  const part = ([status, count]) => h("i", { class: tone(status), style: `flex:${(100 * count) / total}` });
  const word = ([status, count]) =>
    h(href ? "a" : "span", { class: tone(status), href: href?.(status) }, h("b", number(count)), ` ${status}`);
  return [h(".bar.stacked", { "aria-hidden": "true" }, shown.map(part)), h(".legend", shown.map(word))];
}

/** The latest measurement, against a limit. */
export function gauge(title, value, limit, format, noun = "reserved") {
  return h(".gauge", muted(title), value == null ? h("p.muted", "No measurement.")
    : [h("p", h("b", format(value)), muted(` of ${format(limit)} ${noun}`)), meter(value, limit)]);
}

/** A job's difference from another version, as the API gives it. `isBrief` only names what comes or goes as a whole. */
export function diff(job, { isBrief = false } = {}) {
  const lines = [];
  const add = (type, depth, text, notes) => lines.push(
    h("div", { class: type.toLowerCase() }, { Added: "+ ", Deleted: "- ", Edited: "~ " }[type], "  ".repeat(depth), text,
      notes?.length > 0 && muted(`  (${notes.join(", ")})`)));
  const walk = (part, label, depth) => {
    if (part.Type === "None") return;
    add(part.Type, depth, label, part.Annotations);
    if (isBrief && part.Type !== "Edited") return;
    for (const { Type, Name, Old, New, Annotations } of part.Fields ?? []) {
      const value = { Added: New, Deleted: Old, Edited: [h("del", Old), " → ", h("ins", New)] }[Type];
      if (Type !== "None") add(Type, depth + 1, [`${Name}: `, value], Annotations);
    }
    for (const each of part.Objects ?? []) walk(each, each.Name, depth + 1);
    for (const each of part.TaskGroups ?? []) walk(each, `group "${each.Name}"`, depth + 1);
    for (const each of part.Tasks ?? []) walk(each, `task "${each.Name}"`, depth + 1);
  };
  walk(job, `job "${job.ID}"`, 0);
  return lines.length ? h(".code.diff", lines) : empty("The job is unchanged.");
}

const HCL = /("(?:[^"\\\n]|\\.)*")|((?:#|\/\/).*)|\b(\d[\d.]*|true|false|null)\b|^([ \t]*[\w-]+)(?=[ \t]*["{])/gm;

/** A job file, in HCL or JSON, with colours. */
export function source(text) {
  const parts = [];
  let done = 0;
  for (const found of text.matchAll(HCL)) {
    const kind = ["string", "comment", "literal", "keyword"][found.slice(1).findIndex(Boolean)];
    parts.push(text.slice(done, found.index), h("span", { class: kind }, found[0]));
    done = found.index + found[0].length;
  }
  return h("pre.code", { tabindex: 0 }, parts, text.slice(done));
}
