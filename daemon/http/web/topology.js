// All nodes by datacenter: a few as cards with their allocations, many as a heat map.

import { optional } from "./api.js";
import { h } from "./dom.js";
import { bytes, megahertz, MIB, plural, sum, tone } from "./format.js";
import { go, to } from "./page.js";
import { badge, card, empty, heading, link, muted, select } from "./widgets.js";

const CARDS_MAX = 48;
const BLOCKS_MAX = 1500;
const LEGEND_MAX = 40;
const MEASURES = {
  memory: { title: "Memory", of: (resources) => (resources?.Memory?.MemoryMB ?? 0) * MIB, format: bytes },
  cpu: { title: "CPU", of: (resources) => resources?.Cpu?.CpuShares ?? 0, format: megahertz },
};

export async function topology(page) {
  page.title = "Topology";
  let frame, details, drawn;
  const isSmall = () => frame.rows.length <= CARDS_MAX && sum(frame.rows.map((row) => row.allocs)) <= BLOCKS_MAX;
  const columns = "name,datacenter,pool,class,status,cpu,memory,allocs";
  await page.table({ table: "nodes", count: 20_000, columns }, (next) => {
    if (JSON.stringify(next.Rows) === JSON.stringify(frame?.Rows) && frame) return;
    [frame, drawn] = [next, null];
    page.refresh();
  });
  await page.watch([], "", async () => {
    if (!isSmall() || frame.Problem) return void (details = null);
    const filter = 'ClientStatus == "running" or ClientStatus == "pending"';
    const [nodes, allocs] = await Promise.all([
      page.get("nodes", { resources: true }),
      optional(page.get("allocations", { namespace: "*", resources: true, task_states: false, filter })),
    ]);
    // steps of the golden angle keep any number of hues apart
    const jobs = [...new Set(allocs?.map((alloc) => alloc.JobID))].sort();
    const hues = new Map(jobs.map((each, at) => [each, (170 + 137.5 * at) % 360]));
    [details, drawn] = [{ nodes: Map.groupBy(nodes, (node) => node.Name), allocs: Map.groupBy(allocs ?? [], (alloc) => alloc.NodeName), hues }, null];
  });

  const measure = () => (page.query("by") === "cpu" ? "cpu" : "memory");
  const group = () => (["pool", "class"].includes(page.query("group")) ? page.query("group") : "datacenter");
  const choose = (name) => (value) => ((drawn = null), page.setQuery({ [name]: value }));

  function section([name, rows]) {
    const by = measure();
    const summary = [
      plural(rows.length, "node"), plural(sum(rows.map((row) => row.allocs)), "allocation"),
      `${Math.round(sum(rows.map((row) => row[by])) / rows.length)}% reserved on average`,
    ];
    const body = details ? h(".machines", { class: frame.rows.length > 8 && "dense" }, rows.map((row) => machine(row, by, details))) : heatMap(rows, by);
    return card(link(to.page("clients", { search: name }), name || `No ${group()}`), body, muted(summary.join(" · ")));
  }

  return () => [
    heading("Topology", {
      note: details ? "Each block is an allocation, sized by what it reserves and coloured by its job." : "Each square is a node. The stronger its colour, the more of it is reserved.",
      actions: [
        select("Resource", measure(), Object.entries(MEASURES).map(([name, each]) => [name, each.title]), choose("by")),
        select("Grouping", group(), ["datacenter", "pool", "class"].map((each) => [each, `By ${each}`]), choose("group")),
      ],
    }),
    !details && h(".legend", h("span.accent", "ready"), h("span.warn", "accepts no new allocations"), h("span.bad", "down")),
    details?.hues.size <= LEGEND_MAX && h(".legend", [...details.hues].map(([job, hue]) => h("span.job", { style: `--hue:${hue}` }, job))),
    // 10,000 squares are described again only when they have changed
    (drawn ??= [...Map.groupBy(frame.rows, (row) => row[group()])].sort(([a], [b]) => a.localeCompare(b)).map(section)),
    !frame.rows.length && card("", empty(frame.Problem ? `Your token may not see this: ${frame.Problem}.` : "No node has joined yet.")),
  ];
}

/** A canvas, because a browser takes too long to lay out 10,000 elements. */
function heatMap(rows, by) {
  const size = rows.length > 1000 ? 11 : 20;
  const across = Math.max(1, Math.floor((document.querySelector("main").clientWidth - (innerWidth > 800 ? 98 : 58)) / size));
  const [width, height] = [across * size, Math.ceil(rows.length / across) * size];
  const at = ({ offsetX, offsetY, target }) => {
    const step = (size * target.clientWidth) / width;
    return rows[Math.floor(offsetY / step) * across + Math.floor(offsetX / step)];
  };
  function onpaint(canvas) {
    const pen = canvas.getContext("2d");
    pen.reset();
    pen.scale(devicePixelRatio, devicePixelRatio);
    rows.forEach((row, index) => {
      pen.fillStyle = row.status === "ready" ? "#0d9488" : tone(row.status) === "bad" ? "#e5484d" : "#e8a317";
      pen.globalAlpha = row.status === "ready" ? 0.12 + 0.0088 * row[by] : 1;
      pen.fillRect((index % across) * size, Math.floor(index / across) * size, size - 2, size - 2);
    });
  }
  const describe = (row) => (row ? `${row.name}: ${row.status}, ${row[by]}% reserved, ${plural(row.allocs, "allocation")}` : "");
  return h(".padded", h("canvas", {
    width: width * devicePixelRatio, height: height * devicePixelRatio, style: `width:${width}px`, role: "img",
    "aria-label": `The load of ${plural(rows.length, "node")}; the link above lists them`, onpaint,
    onmousemove: (event) => void (event.target.title = describe(at(event))),
    onclick: (event) => void (at(event) && go(to.node(at(event).name))),
  }));
}

function machine(row, by, { nodes, allocs, hues }) {
  const { of, format } = MEASURES[by];
  const node = nodes.get(row.name)?.[0];
  const capacity = of(node?.NodeResources) - of(node?.ReservedResources);
  const block = (alloc) => {
    const size = sum(Object.values(alloc.AllocatedResources?.Tasks ?? {}).map(of));
    const hue = hues.get(alloc.JobID);
    const title = `${alloc.Name}: ${format(size)}`;
    return h("a.job", { href: to.alloc(alloc.ID), title, "aria-label": title, style: `width:${(100 * size) / capacity}%;--hue:${hue}` }, h("span", alloc.JobID));
  };
  const own = (allocs.get(row.name) ?? []).toSorted((a, b) => a.Name.localeCompare(b.Name));
  return h(".machine",
    h(".title", link(to.node(node?.ID ?? row.name), row.name), badge(row.status), muted(`${row[by]}% of ${format(capacity)}`)),
    h(".blocks", own.map(block)));
}
