// Variables. Their values stay out of the document until the user asks for them.

import { path, put, remove, request } from "./api.js";
import { action, toast } from "./dialog.js";
import { h } from "./dom.js";
import { atNamespace, namespaceChoice } from "./lists.js";
import { go, qualified, session, to, usualNamespace } from "./page.js";
import { may } from "./rights.js";
import { ago, badge, button, card, facts, field, heading, link, mono, muted, notice, searchBox, table } from "./widgets.js";

const PAGE_ROWS = 100;

export async function variables(page, folder) {
  page.title = "Variables";
  if (folder) return void go(to.page("variables", { prefix: decodeURIComponent(folder) }), { replace: true });
  let found, next;
  await page.watch(["Variable"], "*", async () => {
    const query = { namespace: page.query("namespace") || "*", prefix: page.query("prefix"), per_page: PAGE_ROWS, next_token: page.query("from") };
    const answer = await request("vars", query, { signal: page.signal });
    [found, next] = [(await answer.json()) ?? [], answer.headers.get("X-Nomad-NextToken")];
  });
  const change = (name) => (value) => (page.setQuery({ from: "", [name]: value }), page.refresh());
  const columns = [
    { title: "Path", class: "text", cell: (each) => [link(to.variable(each.Path, each.Namespace), each.Path), atNamespace(each.Namespace)] },
    { title: "Modified", cell: (each) => ago(each.ModifyTime) },
  ];
  return () => [
    heading("Variables", { actions: may("Variables.Apply") && h("a.button.primary", { href: to.page("variables/new") }, "New variable") }),
    card("", [
      h("header", h(".actions", searchBox("Path begins with", page.query("prefix"), change("prefix")), namespaceChoice(page.query("namespace"), change("namespace")))),
      table(columns, found, page.query("prefix") ? "No variables match this prefix." : "There are no variables."),
      (next || page.query("from")) && h("footer", button("First page", () => change("from")("")),
        button("Next", () => change("from")(next), { refusal: !next && "This is the last page" })),
    ]),
  ];
}

const crumbs = () => [link(to.page("variables"), "Variables")];

export async function variable(page, scoped) {
  const [name, namespace] = page.scoped(scoped);
  page.title = name;
  const shown = new Set();
  let found, editor, readers;
  // a misspelt name would grant nothing, and nobody would notice
  const reader = (id) => page.get(path`job/${id}/summary`, { namespace }).then(() => id, (error) => (error.status === 404 ? `${id} (no such job)` : id));
  async function load() {
    found = await page.get(path`var/${name}`, { namespace });
    readers = await Promise.all((found.Jobs ?? []).map(reader));
  }
  await Promise.all([
    page.watch([`Variable:${name}`], namespace, load),
    page.askRights(namespace, name),
  ]);
  const toggle = (key) => () => (shown.delete(key) || shown.add(key), page.draw());
  const columns = [
    { title: "Key", cell: ([key]) => mono(key) },
    { title: "Value", class: "text", cell: ([key, value]) => (shown.has(key) ? mono(value) : muted("••••••••")) },
    { title: "", class: "number", cell: ([key]) => button(shown.has(key) ? "Hide" : "Show", toggle(key)) },
  ];
  const edit = () => ((editor = form(page, found, () => ((editor = null), page.draw()))), page.draw());
  const actions = ({ ModifyIndex }) => [
    page.may("Variables.Apply") && button("Edit", edit),
    action(page, "Delete", "Variables.Delete", {
      title: `Delete ${qualified(name, namespace)}?`, body: h("p", "This cannot be undone."), danger: true,
      async work() {
        await unchanged(remove(path`var/${name}`, { namespace, cas: ModifyIndex }));
        go(to.page("variables"));
        return `${name} was deleted.`;
      },
    }),
  ];
  return () => [
    heading(name, { crumbs: crumbs(), status: found.Lock && badge("held", "locked"), actions: !editor && actions(found) }),
    facts([["Namespace", namespace], ["Created", ago(found.CreateTime)], ["Modified", ago(found.ModifyTime)], ["Jobs that may read it", readers.join(", ")]]),
    editor ? editor() : card("Items", table(columns, Object.entries(found.Items ?? {}))),
  ];
}

export function newVariable(page) {
  page.title = "New variable";
  const blank = { Path: page.query("path"), Namespace: page.query("namespace") || usualNamespace(), ModifyIndex: 0, Items: { "": "" } };
  const editor = form(page, blank, () => go(to.page("variables")));
  return () => [heading(page.title, { crumbs: crumbs() }), editor()];
}

/** The body of a conflict is the current variable, which must not be shown as a message. */
function unchanged(writing) {
  return writing.catch((error) => {
    throw error.status === 409 ? new Error("The variable exists already, is locked, or was changed meanwhile. Open it again to see its state.") : error;
  });
}

function form(page, { Path, Namespace, ModifyIndex, Items, Jobs }, cancel) {
  const items = Object.entries(Items ?? {});
  let readers = (Jobs ?? []).join("\n");
  let problem;

  async function onsubmit(event) {
    event.preventDefault();
    try {
      const body = { Path, Namespace, Items: Object.fromEntries(items), Jobs: readers.split("\n").map((id) => id.trim()).filter(Boolean) };
      if (Object.keys(body.Items).length < items.length) throw new Error("Two items have the same key.");
      await unchanged(put(path`var/${Path}`, { namespace: Namespace, cas: ModifyIndex }, body));
      toast(`${Path} was saved.`);
      go(to.variable(Path, Namespace), { replace: true });
    } catch (error) {
      problem = error.message;
      page.draw();
    }
  }

  const input = (tag, label, item, at) => h(tag, {
    "aria-label": label, placeholder: label, value: item[at], required: !at, spellcheck: "false", autocomplete: "off",
    rows: at ? Math.min(8, item[at].split("\n").length) : null, oninput: (event) => ((item[at] = event.target.value), page.draw()),
  });
  const row = (item, at) => h(".item", input("input.mono", "Key", item, 0), input("textarea.mono", "Value", item, 1),
    button("Remove", () => (items.splice(at, 1), page.draw())));
  return () => card("Items", h("form.padded.stack", { onsubmit },
    !ModifyIndex && [
      field("Path", h("input.mono", { required: true, placeholder: "nomad/jobs/web", value: Path, oninput: (event) => void (Path = event.target.value) })),
      session.namespaces.length > 1 && field("Namespace", namespaceChoice(Namespace, (next) => (Namespace = next), [])),
    ],
    problem && notice("bad", problem),
    items.map(row),
    field("Jobs that may read it", h("textarea.mono", { rows: 2, spellcheck: "false", value: readers, oninput: (event) => void (readers = event.target.value) }),
      "One on each line. Without being listed, a job can read nomad/jobs and nomad/jobs/JOB."),
    h(".actions", button("Add an item", () => (items.push(["", ""]), page.draw())), button("Cancel", cancel), h("button.primary", "Save"))));
}
