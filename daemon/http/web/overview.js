// The overview, and the servers.

import { alertCount, countText } from "./alert_count.js";
import { withRows } from "./api.js";
import { h } from "./dom.js";
import { number, plural, sum, tone } from "./format.js";
import { COLUMNS, runButton } from "./lists.js";
import { to } from "./page.js";
import { may } from "./rights.js";
import { ago, badge, card, empty, heading, link, mono, muted, notice, stacked, table } from "./widgets.js";

const ROWS = 8;
// a server without gossip has the status "unknown"
const failedOf = (servers) => servers.filter((each) => !["alive", "unknown"].includes(each.Status)).length;

function aliveOf(servers) {
  const failed = failedOf(servers);
  return `${failed ? `${servers.length - failed} of ` : ""}${plural(servers.length, "server")}${failed ? " alive" : ""}`;
}

function quorumBadge(servers) {
  const failed = failedOf(servers);
  const spare = Math.floor((servers.length - 1) / 2) - failed;
  return failed > 0 && badge("degraded", spare > 0 ? `${plural(failed, "server")} not responding` : "one more failure loses the quorum");
}

/** The servers pace streams, but not single requests, and these search whole tables. */
const SHARE = 0.03;

function tile(title, list, counts, main) {
  const href = (status) => (status === "queued" ? to.page("evaluations", { search: "^blocked$" }) : to.page(list, { search: `^${status}$` }));
  const total = sum(Object.values(counts ?? {}));
  return h("section.card.tile",
    h("h2", link(to.page(list), title)),
    h("p", h("b", number(sum(main.map((each) => counts?.[each] ?? 0)))), muted(` ${main[0]}`),
      ["jobs", "clients"].includes(list) && muted(` of ${number(total)}`)),
    stacked(counts, href, (status) => tone(list === "deployments" && status === "running" ? "deploying" : status)));
}

function alertNotice() {
  const { open, critical } = alertCount;
  const text = `${countText()} ${open === 1 ? "alert" : "alerts"}${critical ? `, ${critical} critical` : ""}`;
  return open > 0 && notice(critical ? "bad" : "warn", link(to.page("alerts"), text));
}

const pick = (name, ...wanted) => COLUMNS[name].filter((each) => wanted.includes(each.sort));

export async function overview(page) {
  page.title = "Overview";
  const seesNodes = may("Node.List");
  let jobs, nodes, deployments;
  const read = async (query) => withRows(await page.get("encamp/view", { namespace: "*", count: ROWS, ...query }));
  // the stream of the jobs also says when the others have changed
  await page.table({ table: "jobs", namespace: "*", counts: true, sort: "missing", reverse: true, count: ROWS }, (frame) => {
    if (frame.Index !== jobs?.Index) page.refresh();
    jobs = frame;
  });
  page.watch([], "", async () => {
    [nodes, deployments] = await Promise.all([
      seesNodes && read({ table: "nodes", sort: "memory", reverse: true }),
      read({ table: "deployments", search: "^(running|promotable|paused|pending|blocked)$" }),
    ]);
  }, SHARE).then(page.draw, () => {});

  const rows = (frame, columns, nothing) =>
    !frame ? empty("Loading…") : table(columns, frame.rows, frame.Problem ? `Your token may not see this: ${frame.Problem}.` : nothing);
  return () => {
    const { Overview: counts, Servers: servers, Leader: leader } = jobs;
    const needsAttention = jobs.rows.some((row) => row.missing > 0);
    const news = (each) => h("li", { class: tone(each.Status) }, h("span", each.Text), ago(each.Time));
    return [
      heading("Overview", {
        status: leader ? quorumBadge(servers) : badge("failed", "no leader"),
        note: [`Region ${jobs.Region}`, seesNodes && [" · ", link(to.page("servers"), aliveOf(servers)), leader && ` · leader: ${leader}`]],
        actions: runButton(),
      }),
      alertNotice(),
      h(".tiles",
        tile("Jobs", "jobs", counts.Jobs, ["healthy"]), tile("Allocations", "allocations", counts.Allocs, ["running"]),
        seesNodes && tile("Nodes", "clients", counts.Nodes, ["ready"]), tile("Deployments", "deployments", counts.Deployments, ["running"])),
      h(".columns",
        h(".stack",
          card(needsAttention ? "Jobs (problems first)" : "Jobs",
            rows(jobs, pick("jobs", "id", "status", "running", "submitted"), "There are no jobs yet."), link(to.page("jobs"), "All jobs")),
          seesNodes && card("Fullest nodes", rows(nodes, pick("nodes", "name", "status", "cpu", "memory"), "No node has joined yet."),
            link(to.page("topology"), "Topology"))),
        h(".stack",
          card("Deployments in progress", rows(deployments, pick("deployments", "job", "status", "healthy"), "None.")),
          card("Recent events", jobs.Lately?.length ? h("ul.timeline", jobs.Lately.slice(0, ROWS).map(news)) : empty("None.")))),
    ];
  };
}

export async function servers(page) {
  page.title = "Servers";
  let frame;
  await page.table({ table: "services", count: 0 }, (next) => (frame = next));
  const columns = [
    { title: "Server", cell: (each) => each.Name },
    { title: "Status", cell: (each) => badge(each.Status) },
    { title: "Role", cell: (each) => (each.Name === frame.Leader ? "leader" : muted("follower")) },
    { title: "RPC address", class: "wide", cell: (each) => mono(each.Address) },
  ];
  return () => [heading("Servers", { note: `Region ${frame.Region}` }), card("", table(columns, frame.Servers))];
}
