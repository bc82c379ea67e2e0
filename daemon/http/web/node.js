// One node: its usage, allocations, drivers and events, and its drain.

import { ApiError, optional, path, put, withRows } from "./api.js";
import { action } from "./dialog.js";
import { h } from "./dom.js";
import { bytes, megahertz, tone } from "./format.js";
import { listing } from "./lists.js";
import { to } from "./page.js";
import { usageCard } from "./usage.js";
import { ago, badge, card, facts, field, gauge, heading, link, mono, notice, pairs, table } from "./widgets.js";

const MEASURE_MS = 2000;
const DEADLINES = [[3600, "1 hour"], [600, "10 minutes"], [14400, "4 hours"], [0, "None: wait for all allocations"], [-1, "Stop all allocations now"]];

/** The topology links to nodes by name, which spares it 10,000 ids. */
async function idOf(page, name) {
  if (/^[0-9a-f-]{36}$/.test(name)) return name;
  const search = `^${name.replace(/[^\w-]/g, (each) => (each < "\x7f" ? `\\${each}` : each))}`;
  const { rows, Problem } = withRows(await page.get("encamp/view", { table: "nodes", search }));
  const found = rows.find((row) => row.name === name) ?? rows.find((row) => row.id.startsWith(name));
  if (!found) throw new ApiError(Problem ? 403 : 404, Problem || `There is no node ${name}.`);
  return found.id;
}

function status(node) {
  if (node.Status !== "ready") return node.Status;
  if (node.DrainStrategy) return "draining";
  if (node.SchedulingEligibility !== "eligible") return "ineligible";
  return node.Attributes["unique.storage.problem"] ? "disk-full" : "ready";
}

function actions(page, node) {
  const change = (part, body, done) => put(path`node/${node.ID}/${part}`, {}, { NodeID: node.ID, ...body }).then(() => `${node.Name} ${done}.`);
  if (node.DrainStrategy) {
    return action(page, "Stop drain", "Node.UpdateDrain", {
      title: `Stop the drain of ${node.Name}?`, body: h("p", "The node keeps its remaining allocations, and accepts new allocations again."),
      work: () => change("drain", { DrainSpec: null, MarkEligible: true }, "is no longer draining"),
    });
  }
  const next = node.SchedulingEligibility === "eligible" ? "ineligible" : "eligible";
  return [
    action(page, `Make ${next}`, "Node.UpdateEligibility", {
      title: `Make ${node.Name} ${next}?`,
      body: h("p", next === "eligible" ? "The node accepts new allocations again." : "The node accepts no new allocations. Its allocations keep running."),
      work: () => change("eligibility", { Eligibility: next }, `is ${next}`),
    }),
    action(page, "Drain", "Node.UpdateDrain", {
      title: `Drain ${node.Name}?`, danger: true,
      body: [
        h("p", "The node accepts no new allocations, and its allocations move to other nodes."),
        field("Deadline", h("select", { name: "seconds" }, DEADLINES.map(([value, text]) => h("option", { value }, text))),
          "Allocations that remain at the deadline are stopped."),
        h("label", h("input", { type: "checkbox", name: "keep" }), " Keep system jobs running"),
      ],
      work: ({ seconds, keep }) => change("drain", { DrainSpec: { Deadline: seconds * 1e9, IgnoreSystemJobs: !!keep } }, "is being drained"),
    }),
  ];
}

const DRIVER_COLUMNS = [
  { title: "Driver", cell: ([name]) => name },
  { title: "Status", cell: ([, each]) => badge(!each.Detected ? "absent" : each.Healthy ? "healthy" : "unhealthy") },
  { title: "Description", class: "text wide", cell: ([, each]) => !each.Healthy && each.HealthDescription },
];

export async function node(page, name) {
  const id = await idOf(page, decodeURIComponent(name));
  let node, host;
  const [allocs] = await Promise.all([
    listing(page, "allocs", { node: id }, "Allocations"),
    page.watch([`Node:${id}`], "*", async () => (node = await page.get(path`node/${id}`))),
    page.askRights(),
  ]);
  page.title = node.Name;
  page.every(MEASURE_MS, async () => {
    // a node that does not answer leaves the rest of the view as it is
    host = node.Status === "ready" && (await optional(page.get("client/stats", { node_id: id })).catch(() => null));
  });

  const history = usageCard(page, path`node/${id}/usage`);
  const event = (each) => h("li", { class: tone("") }, h("span", each.Message), ago(each.Timestamp));
  return () => [
    heading(node.Name, {
      crumbs: [link(to.page("clients"), "Nodes")], status: badge(status(node)), note: node.StatusDescription, actions: actions(page, node),
    }),
    facts([
      ["ID", h("span.mono", { title: id }, id.slice(0, 8))], ["Datacenter", node.Datacenter], ["Pool", node.NodePool], ["Class", node.NodeClass],
      ["Address", node.Attributes?.["unique.network.ip-address"] && mono(node.Attributes["unique.network.ip-address"])],
      ["System", [node.Attributes?.["os.name"], node.Attributes?.["os.version"]].join(" ").trim()], ["Version", node.Attributes?.["nomad.version"]],
    ]),
    node.DrainStrategy && notice("warn", "This node is being drained.",
      node.DrainStrategy.Deadline > 0 && [" Remaining allocations are stopped ", ago(node.DrainStrategy.ForceDeadline), "."]),
    host && card("Usage", h(".gauges",
      gauge("CPU", host.CPUTicksConsumed, node.NodeResources.Cpu.CpuShares, megahertz, ""), gauge("Memory", host.Memory.Used, host.Memory.Total, bytes, ""),
      gauge("Disk", host.AllocDirStats?.Used ?? 0, host.AllocDirStats?.Size ?? 0, bytes, ""))),
    history(),
    allocs(),
    h(".columns",
      h(".stack", card("Drivers", table(DRIVER_COLUMNS, Object.entries(node.Drivers ?? {}).sort())),
        card("", h("details", h("summary", "Attributes"), pairs(node.Attributes)))),
      h(".stack", card("Events", h("ul.timeline", (node.Events ?? []).toReversed().map(event))), card("Meta", pairs(node.Meta)))),
  ];
}
