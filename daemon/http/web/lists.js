// The long tables. The servers search, sort and page them, and the URL says how.

import { h } from "./dom.js";
import { number, short, tone } from "./format.js";
import { session, to } from "./page.js";
import { may } from "./rights.js";
import { ago, badge, button, card, empty, heading, link, meter, mono, muted, searchBox, select, table, tags } from "./widgets.js";

const PAGE_ROWS = 50;
const TYPING_MS = 150;

const column = (title, sort, cell = (row) => row[sort], classes = "") => ({ title, sort, cell, class: classes });
const wide = (title, sort, cell) => column(title, sort, cell, "wide");
const count = (title, sort) => column(title, sort, (row) => (row[sort] ? number(row[sort]) : muted("0")), "number wide");
const percent = (title, sort, classes) => column(title, sort, (row) => meter(row[sort], 100, `${row[sort]}%`), classes);

function progress(title, part, whole) {
  const cell = (row) => meter(row[part], row[whole], `${number(row[part])} / ${number(row[whole])}`, tone(row.status));
  return column(title, part, cell);
}

export const deploymentBadge = (word) => (word === "running" ? badge("deploying", word) : badge(word));

/** What follows a name in a list that may have several namespaces. */
export const atNamespace = (name) => session.namespaces.length > 1 && muted(`@${name}`);
export const jobLink = (id, name) => [link(to.job(id, name), id), atNamespace(name)];
export const runButton = () => may("Job.Register") && h("a.button.primary", { href: to.page("jobs/run") }, "Run a job");

const status = column("Status", "status", (row) => badge(row.status));
const job = column("Job", "job", (row) => jobLink(row.job, row.namespace));
const created = wide("Created", "created", (row) => ago(row.created));

export const COLUMNS = {
  jobs: [
    column("Job", "id", (row) => jobLink(row.id, row.namespace)), status,
    progress("Running", "running", "wanted"), wide("Type", "type"), count("Queued", "queued"),
    count("Failed", "failed"), count("Version", "version"), wide("Submitted", "submitted", (row) => ago(row.submitted)),
  ],
  allocs: [
    column("ID", "id", (row) => link(to.alloc(row.id), mono(short(row.id)))), column("Name", "name", (row) => [row.name, atNamespace(row.namespace)]), status,
    wide("Health", "health", (row) => (row.desired === "run" || ["failed", "lost", "complete"].includes(row.status) ? row.health : muted(`desired: ${row.desired}`))),
    wide("Node", "node", (row) => (may("Node.List") ? link(to.node(row.node_id), row.node) : row.node)),
    count("Restarts", "restarts"), count("Version", "version"), created,
  ],
  nodes: [
    column("Node", "name", (row) => link(to.node(row.id), row.name)), status, percent("CPU reserved", "cpu", "wide"),
    percent("Memory reserved", "memory"), count("Allocations", "allocs"), wide("Datacenter", "datacenter"),
    wide("Pool", "pool"), wide("Class", "class"), wide("Version", "version"),
  ],
  evals: [
    column("ID", "id", (row) => link(to.evaluation(row.id), mono(short(row.id)))), job, status,
    wide("Trigger", "trigger"), wide("Not placed", "not_placed"), count("Priority", "priority"), created,
  ],
  deployments: [
    job, column("Status", "status", (row) => deploymentBadge(row.status)), progress("Healthy", "healthy", "wanted"), count("Version", "version"),
    column("Description", "description", undefined, "wide text"), created,
  ],
  services: [
    column("Service", "name", (row) => [link(to.service(row.name, row.namespace), row.name), atNamespace(row.namespace)]), status,
    progress("Working", "working", "instances"), wide("Jobs", "job"),
    column("Tags", "tags", (row) => tags(row.tags.split(", ").filter(Boolean)), "wide text"),
  ],
};

const NOUNS = { allocs: "allocations", evals: "evaluations" };

export function namespaceChoice(value, take, all = [["", "All namespaces"]]) {
  return session.namespaces.length > 1 && select("Namespace", value, [...all, ...session.namespaces], take);
}

/** A table that keeps itself up to date. `scope` selects a job or a node. Returns the function that draws it. */
export async function listing(page, name, scope = {}, title = "") {
  const noun = NOUNS[name] ?? name;
  const start = () => (Math.max(1, parseInt(page.query("page")) || 1) - 1) * PAGE_ROWS;
  let frame, following, timer;

  function open() {
    following?.abort();
    following = new AbortController();
    const query = {
      table: name, namespace: page.query("namespace") || "*", search: page.query("search"), sort: page.query("sort"),
      reverse: page.query("reverse") === "true", start: start(), count: PAGE_ROWS, ...scope,
    };
    return page.table(query, (next) => (frame = next), AbortSignal.any([page.signal, following.signal]));
  }

  function change(values, delay = 0) {
    page.setQuery({ page: "", ...values });
    clearTimeout(timer);
    // the page shows the error of a stream, and the stream is opened again
    timer = setTimeout(() => open().catch(() => {}), delay);
  }

  function footer() {
    const turn = (step) => () => change({ page: start() / PAGE_ROWS + 1 + step });
    const end = frame.Start + frame.rows.length;
    return (frame.Start > 0 || frame.Matching > end || frame.Searched < frame.Total) && h("footer",
      muted([frame.rows.length > 0 && `${number(frame.Start + 1)}–${number(end)} of ${number(frame.Matching)}`,
        frame.Searched < frame.Total && ` among ${page.query("search") ? "" : "the newest "}${number(frame.Searched)} of ${number(frame.Total)}`]),
      h(".actions", button("Previous", turn(-1), { refusal: !frame.Start && "This is the first page" }),
        button("Next", turn(1), { refusal: end >= frame.Matching && "This is the last page" })));
  }

  await open();
  return () => {
    const [sort, reverse] = [page.query("sort"), page.query("reverse") === "true"];
    const by = (next) => change({ sort: next, reverse: next === sort && !reverse ? true : "" });
    const isKnown = (each) => each.sort in scope;
    const nothing = page.query("search") ? `No ${noun} match this search.` : `There are no ${noun}.`;
    const tools = [
      searchBox(`Search ${noun}`, page.query("search"), (search) => change({ search }, TYPING_MS)),
      !title && name !== "nodes" && namespaceChoice(page.query("namespace"), (next) => change({ namespace: next })),
    ];
    return card(title, [
      !title && h("header", h(".actions", tools), h("span.muted.wide", `${number(frame.Total)} in total`)),
      frame.Problem ? empty(`Your token may not see this: ${frame.Problem}.`)
        : table(COLUMNS[name].filter((each) => !isKnown(each)), frame.rows, nothing, { sort, reverse, by }),
      footer(),
    ], tools);
  };
}

/** The view of a whole table. */
export const list = (name, title) => async (page) => {
  page.title = title;
  const rows = await listing(page, name);
  const actions = name === "jobs" && runButton();
  return () => [heading(title, { actions }), rows()];
};
