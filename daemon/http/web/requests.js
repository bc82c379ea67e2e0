// The latest requests of a route, as with `encamp route logs`.

import { h } from "./dom.js";
import { date, number } from "./format.js";
import { card, mono, muted, notice, table } from "./widgets.js";

const SHOWN_MAX = 200;
const READ_MS = 2000;
/** By the first digit of a status. */
const TONES = { 2: "good", 4: "warn", 5: "bad" };

const status = ({ Status }) => h("span.badge", { class: TONES[Math.floor(Status / 100)] ?? "quiet" }, Status || "none");

const COLUMNS = [
  { title: "Time", cell: (request) => h("time", date(request.Time).toLocaleTimeString()) },
  { title: "Status", cell: status },
  { title: "Request", class: "text", cell: (request) => mono(`${request.Method} ${request.Path}`) },
  { title: "Duration", class: "number wide", cell: (request) => `${number(Math.round(request.Duration / 1e6))} ms` },
  { title: "Client", class: "wide", cell: (request) => mono(request.Client) },
  { title: "Ingress node", class: "wide", cell: (request) => request.Node },
];

/** The URL's parameter `route` has the id of the route: a host name, with or without a path. */
export async function requests(page, current) {
  const route = page.query("route");
  const [host] = route.split("/");
  const query = { namespace: current().Namespace, host, path: route.slice(host.length) || "/", limit: SHOWN_MAX };
  let log;
  const load = async () => (log = await page.get("routes/logs", query));
  await load();
  page.every(READ_MS, load);
  return () => [
    log.Missing?.map((node) => notice("warn", `The requests of node ${node.Name} are missing: ${node.Reason}`)),
    card(`Requests for ${route}`, table(COLUMNS, (log.Requests ?? []).toReversed(), "No request is remembered."),
      log.Requests?.length === SHOWN_MAX && muted(`The latest ${SHOWN_MAX}`)),
  ];
}
