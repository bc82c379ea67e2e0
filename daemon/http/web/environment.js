// The encrypted environment of a job, as with `encamp env`.

import { optional, path, put } from "./api.js";
import { action, toast } from "./dialog.js";
import { h } from "./dom.js";
import { sentence } from "./format.js";
import { groupName } from "./job_actions.js";
import { jobName, to } from "./page.js";
import { button, card, field, link, marked, mono, muted, notice, table } from "./widgets.js";

const READ_MS = 1500;
const VERBATIM = { autocapitalize: "off", spellcheck: "false" };

function origin({ HidesFile, IsOverride }) {
  if (HidesFile) return "set here, over the file";
  return IsOverride ? "set here" : "file";
}

const ownGroup = (entry) => (entry.IsForGroup ? entry.Group : "");

/** Groups with the same entry share a row. */
function merged(entries) {
  const key = (entry) => JSON.stringify([entry.Name, origin(entry), entry.Value, ownGroup(entry)]);
  const alike = Map.groupBy(entries, key);
  return [...alike.values()].map((same) => ({ ...same[0], groups: [...new Set(same.map((entry) => entry.Group))] }));
}

export async function environment(page, current) {
  const { ID: id, Namespace: namespace } = current();
  const route = path`job/${id}/env`;
  const nameOf = (group) => (group ? groupName(current(), { Name: group }) : jobName(current()));
  let entries, revealed;
  /** By version. A late response about an earlier change must not be shown for the last one. */
  const outcomes = new Map();

  /** The URL names the last change, so that its result survives a reload. */
  async function readOutcome() {
    const version = page.query("version");
    if (!version) return;
    const query = { namespace, version, skips_completion: true, skips_routes: true };
    outcomes.set(version, await optional(page.get(path`encamp/job/${id}/outcome`, query)));
  }

  function rollout() {
    const { Outcome, Values, IsFinal, HasSucceeded } = outcomes.get(page.query("version")) ?? {};
    if (!Outcome) return null;
    const text = Values?.Text ?? `${Outcome.Headline}.`;
    if (HasSucceeded) return notice("good", text);
    if (!Outcome.Cause) return notice(IsFinal ? "bad" : "busy", text);
    const failures = link(to.job(id, namespace, "failures"), "Failures");
    return notice("bad", h("p", h("b", text)), h("p", marked(`${sentence(Outcome.Cause)}.`), " ", failures));
  }

  async function load() {
    [entries] = await Promise.all([page.get(route, { namespace }), readOutcome()]);
    // each reveal is a line in the audit log, so it is never repeated unasked
    if (current().Version > revealed?.version) revealed = null;
  }

  async function reveal() {
    try {
      const { Version: version } = await page.get(path`job/${id}`, { namespace });
      revealed = { ...(await put(`${route}/reveal`, { namespace })), version };
    } catch (error) {
      toast(sentence(error.message));
    }
    page.draw();
  }

  async function change(name, Group, wish) {
    const answer = await put(route, { namespace }, { Group, ...wish });
    const target = nameOf(Group);
    if (answer.IsChanged || answer.IsUnproven) page.setQuery({ version: answer.Version });
    if (!answer.IsChanged) return `Nothing was changed: ${target} has this already.`;
    revealed = null;
    return [`${name} was ${wish.Unset ? "unset" : "set"} for ${target}.`, ...answer.Warnings ?? []].join(" ");
  }

  function scope(row) {
    const groups = current().TaskGroups.map((group) => group.Name);
    const isOfOneFile = row && !row.IsOverride && row.groups.length === 1;
    const usual = row?.IsForGroup || isOfOneFile ? row.Group : "";
    const option = (value, text) => h("option", { value, selected: value === usual }, text);
    const options = [option("", "The whole job"), groups.map((name) => option(name, name))];
    return field("For", h("select", { name: "group" }, options),
      "For the whole job, the services with an env_file get it; all, if none has one.");
  }

  const set = (text, row) => action(page, text, "Env.Change", {
    title: `Set ${row?.Name ?? "a variable"} for ${jobName(current())}`, verb: "Set",
    body: [
      field("Name", h("input.mono", { name: "name", value: row?.Name, required: true, readonly: !!row, ...VERBATIM })),
      field("Value", h("textarea.mono", { name: "value", rows: 3, autofocus: !!row, ...VERBATIM })),
      h("label", h("input", { type: "checkbox", name: "empty" }), " It is meant to be empty"),
      scope(row),
      h("p", "The services are replaced with the new value. If they fail with it, the old value returns."),
    ],
    work({ name, value, empty, group }) {
      // the form never has the present value, so an untouched one would erase it
      if (!value && !empty) throw new Error("Nothing was changed. Enter the new value, or say that it is meant to be empty.");
      return change(name.trim(), group, { Values: { [name.trim()]: value } });
    },
  }, row ? null : "primary");

  const unset = (row) => action(page, "Unset", "Env.Change", {
    title: `Unset ${row.Name} for ${nameOf(ownGroup(row))}?`, danger: true,
    body: h("p", "The services are replaced. Where the job's file has a value, that applies again."),
    work: () => change(row.Name, ownGroup(row), { Unset: [row.Name] }),
  });

  await load();
  page.every(READ_MS, load);
  const hide = () => ((revealed = null), page.draw());
  const toggle = () => (revealed ? button("Hide values", hide) : button("Show values", reveal));
  const columns = [
    { title: "Name", cell: (row) => mono(row.Name) },
    { title: "Value", class: "text", cell: (row) => (row.Value == null ? muted("••••••") : row.Value ? mono(row.Value) : muted("(empty)")) },
    { title: "Services", class: "text", cell: (row) => row.groups.join(", ") },
    { title: "From", class: "wide", cell: origin },
    { title: "", cell: (row) => h(".actions", set("Change", row), row.IsOverride && unset(row)) },
  ];
  const nothing = "There are no encrypted values. Plain ones are in the job's definition.";
  return () => {
    const rows = merged((revealed ?? entries).Entries ?? []);
    const buttons = [rows.length > 0 && page.may("Env.Reveal", "Variables.Read") && toggle(), set("Set a variable")];
    return [rollout(), card("Encrypted environment", h(".with-buttons", table(columns, rows, nothing)), buttons)];
  };
}
