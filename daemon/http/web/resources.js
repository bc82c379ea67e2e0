// The table of a plain resource: a kind of stored object that has no view of its own.

import { plural } from "./format.js";
import { ago, card, heading, table, tags } from "./widgets.js";

/** The agent fills this list when it serves the file: see web_page.py. */
export const RESOURCES = [];
const SHOWN_MAX = 1000;

function cell(value, field) {
  if (field.endsWith("_time_ns")) return ago(value);
  if (field.endsWith("_ns")) return `${value / 1e9} s`;
  if (Array.isArray(value)) return tags(value);
  if (value && typeof value === "object") return tags(Object.entries(value).map((pair) => pair.join("=")));
  return String(value ?? "");
}

export const resourceList = (resource) => async (page) => {
  page.title = resource.title;
  let rows;
  await page.watch([], "", async () => {
    rows = (await page.get(resource.route, { per_page: SHOWN_MAX })) ?? [];
  });
  const columns = resource.columns.map(({ title, field, member }) => ({ title, cell: (row) => cell(row[member], field) }));
  return () => [
    heading(resource.title),
    card(rows.length >= SHOWN_MAX && `The first ${plural(rows.length, "row")}`, table(columns, rows, `There are no ${resource.plural}.`)),
  ];
};
