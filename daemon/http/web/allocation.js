// One allocation: its tasks with their usage and events.

import { optional, path, put } from "./api.js";
import { action } from "./dialog.js";
import { h } from "./dom.js";
import { files } from "./files.js";
import { bytes, megahertz, MIB, plural, sentence, short } from "./format.js";
import { logs } from "./logs.js";
import { qualified, to } from "./page.js";
import { usageCard } from "./usage.js";
import { ago, badge, card, empty, facts, gauge, heading, link, mono, muted, table, tabs } from "./widgets.js";

const TABS = [["Overview", ""], ["Logs", "logs"], ["Files", "fs"], ["Shell", "shell"]];
const MEASURE_MS = 2000;

const shell = async (page, current) => (await import("./shell.js")).shell(page, current);

export async function allocation(page, prefix, tab = "") {
  let alloc = await page.get(path`allocation/${prefix}`);
  const { ID: id, Namespace: namespace } = alloc;
  page.title = alloc.Name;
  const [body] = await Promise.all([
    ({ logs, fs: files, shell }[tab] ?? tasks)(page, () => alloc),
    // the logs have two streams already
    page.watch(tab === "logs" ? [] : [`Allocation:${id}`], namespace, async () => (alloc = await page.get(path`allocation/${id}`))),
    page.askRights(namespace, "", ["alloc-node-exec"]),
  ]);

  const name = `${alloc.Name} of ${qualified(alloc.JobID, namespace)}`;
  const taskSpecs = alloc.Job?.TaskGroups.find((group) => group.Name === alloc.TaskGroup)?.Tasks ?? [];
  const isAllowed = {
    "": true, logs: page.may("FileSystem.Logs"), fs: page.may("FileSystem.List"),
    shell: taskSpecs.some((task) => page.mayExec(task)),
  };
  const other = (each) => each && link(to.alloc(each), mono(short(each)));
  const actions = () => alloc.DesiredStatus === "run" && ["running", "pending"].includes(alloc.ClientStatus) && [
    action(page, "Restart", "Allocations.Restart", {
      title: `Restart ${name}?`, body: h("p", "The allocation's running tasks are restarted on the same node."),
      work: () => put(path`client/allocation/${id}/restart`, { namespace }).then(() => `${name} was restarted.`),
    }),
    action(page, "Stop", "Alloc.Stop", {
      title: `Stop ${name}?`, body: h("p", "The scheduler replaces the allocation, possibly on another node."), danger: true,
      work: () => put(path`allocation/${id}/stop`, { namespace }).then(() => `${name} was stopped.`),
    }),
  ];
  return () => [
    heading(alloc.Name, {
      crumbs: [link(to.page("jobs"), "Jobs"), link(to.job(alloc.JobID, namespace), alloc.JobID)], actions: actions(),
      status: [badge(alloc.ClientStatus), alloc.DeploymentStatus?.Canary && badge("canary")],
      note: sentence(alloc.DesiredDescription || alloc.ClientDescription),
    }),
    facts([
      ["ID", h("span.mono", { title: id }, short(id))], ["Node", link(to.node(alloc.NodeID), alloc.NodeName)],
      ["Job version", alloc.JobVersion], ["Created", ago(alloc.CreateTime)],
      ["Deployment", { true: "healthy", false: "unhealthy" }[alloc.DeploymentStatus?.Healthy]],
      ["Replaces", other(alloc.PreviousAllocation)], ["Replaced by", other(alloc.NextAllocation)],
      ...(alloc.AllocatedResources?.Shared?.Ports ?? []).map((port) => [`Port ${port.Label}`, mono(`${port.HostIP}:${port.Value}`)]),
    ]),
    tabs(TABS.filter(([, view]) => isAllowed[view]).map(([text, each]) => [text, to.alloc(id, each), each === tab])),
    body(),
  ];
}

const EVENT_COLUMNS = [
  { title: "Time", cell: (event) => ago(event.Time) },
  { title: "Event", cell: (event) => (event.FailsTask || event.ExitCode ? badge("failed", event.Type) : event.Type) },
  { title: "Description", class: "text", cell: (event) => event.DisplayMessage || event.Message },
];
const CHECK_COLUMNS = [
  { title: "Check", cell: (check) => check.Check },
  { title: "Status", cell: (check) => badge(check.Status) },
  { title: "Service", class: "wide", cell: (check) => check.Service },
  { title: "Output", class: "text", cell: (check) => check.Output },
];

function tasks(page, current) {
  const [cpu, memory] = [new Map(), new Map()];
  let checks = [];
  const history = usageCard(page, path`job/${current().JobID}/usage`, { namespace: current().Namespace, alloc: current().ID });
  page.every(MEASURE_MS, async () => {
    if (current().ClientStatus !== "running") return;
    // a node that does not answer leaves the rest of the view as it is
    const read = (part) => optional(page.get(path`client/allocation/${current().ID}/${part}`)).catch(() => null);
    const [stats, results] = await Promise.all([read("stats"), read("checks")]);
    for (const [name, { ResourceUsage: used }] of Object.entries(stats?.Tasks ?? {})) {
      cpu.set(name, used.CpuStats.TotalTicks);
      memory.set(name, used.MemoryStats.RSS || used.MemoryStats.Usage);
    }
    checks = Object.values(results ?? {});
  });

  const task = ([name, state]) => {
    const reserved = current().AllocatedResources?.Tasks?.[name];
    return card([`Task ${name} `, badge(state.Failed ? "failed" : state.State)], [
      state.State === "running" && reserved && h(".gauges",
        gauge("CPU", cpu.get(name), reserved.Cpu.CpuShares, megahertz),
        gauge("Memory", memory.get(name), reserved.Memory.MemoryMB * MIB, bytes)),
      table(EVENT_COLUMNS, (state.Events ?? []).toReversed(), "No events."),
    ], [state.Restarts > 0 && muted(plural(state.Restarts, "restart")),
      page.may("FileSystem.Logs") && link(to.alloc(current().ID, "logs", { task: name }), "Output")]);
  };
  return () => {
    const states = Object.entries(current().TaskStates ?? {});
    return [
      history(),
      states.length ? states.map(task) : card("Tasks", empty("The node has not reported any task yet.")),
      checks.length > 0 && card("Checks", table(CHECK_COLUMNS, checks)),
    ];
  };
}
