// The routes of services, and the ingress nodes.

import { optional } from "./api.js";
import { h } from "./dom.js";
import { number, plural, sentence } from "./format.js";
import { jobLink } from "./lists.js";
import { to } from "./page.js";
import { requestsCard } from "./usage.js";
import { ago, badge, card, empty, facts, heading, link, mono, notice, outside, table } from "./widgets.js";

const owner = (each) => (each.JobID ? jobLink(each.JobID, each.Namespace) : "web UI");
const certificate = ({ Certificate: own }) => (own?.Source ? [`${own.Source}, ${own.Expires * 1000 < Date.now() ? "expired" : "expires"} `, ago(own.Expires * 1e9)] : "none");
const COLUMNS = [
  { title: "Job", class: "wide", cell: owner },
  { title: "Instances", class: "wide", cell: (each) => (each.RedirectTo ? "redirect" : number(each.Instances)) },
  { title: "Requests/s", class: "wide", cell: (each) => each.RequestsPerSecond },
  { title: "Errors", class: "wide", cell: (each) => `${each.ErrorPercent ?? 0}%` },
  { title: "Certificate", class: "wide", cell: certificate },
];

export const routeTable = (rows) => table([
  { title: "Route", cell: (each) => link(to.page(`routes/${encodeURIComponent(each.ID)}`), each.ID) },
  { title: "Status", cell: (each) => badge(each.Status) },
  ...COLUMNS,
  { title: "Link", cell: (each) => outside(each.URL, "Open") },
], rows, ["No job has a route. ", mono("encamp help https"), " shows how to add one."]);

export async function routes(page) {
  page.title = "Routes";
  let found, ingress;
  await page.watch([], "", async () => {
    [found, ingress] = await Promise.all([page.get("routes", { namespace: "*" }), optional(page.get("ingress"))]);
  });
  return () => [
    heading("Routes"),
    card(plural(found.length, "route"), routeTable(found)),
    ingress && card("Ingress nodes", table([
      { title: "Node", cell: (each) => link(to.node(each.ID), each.Name) },
      { title: "Address", class: "wide", cell: (each) => mono(each.Address) },
      { title: "Status", class: "text", cell: (each) => (each.Problem ? sentence(each.Problem) : badge(each.Current ? "ready" : "pending")) },
    ], ingress.Nodes ?? [])),
  ];
}

export async function route(page, id) {
  page.title = id;
  let found;
  await page.watch([], "", async () => {
    found = (await page.get("routes", { namespace: "*", host: id.split("/")[0] })).find((each) => each.ID === id);
  });
  const requests = requestsCard(page, { route: id, namespace: found?.Namespace });
  const lines = (texts) => texts?.length > 0 && notice("warn", texts.map((each) => h("p", each)));
  return () => [
    heading(id, { crumbs: [link(to.page("routes"), "Routes")], status: found && badge(found.Status) }),
    found ? [
      facts([
        ["URL", outside(found.URL, found.URL)], ...COLUMNS.map((each) => [each.title, each.cell(found)]),
        [found.Certificate?.Problem ? "Next attempt" : "Renewal", found.Certificate?.NextAttempt > 0 && ago(found.Certificate.NextAttempt * 1e9)],
      ]),
      lines(found.Problems?.map(sentence)), lines(found.Errors), requests(),
    ] : empty("No running job has this route."),
  ];
}
