// The failure history of a job.

import { path } from "./api.js";
import { h } from "./dom.js";
import { bytes, number, sentence, short } from "./format.js";
import { to } from "./page.js";
import { memoryCurve } from "./usage.js";
import { ago, card, empty, facts, link, mono, muted, table } from "./widgets.js";

const runOf = ({ AllocID, Task, Last }) => `${AllocID} ${Task} ${Last}`;
const subject = ({ Group, Task }) => (Task && Task !== Group ? `${Group}/${Task}` : Group);

export function recentFailures(job, failures) {
  return failures?.length > 0 && card("Recent failures", table([
    { title: "Last", cell: (each) => ago(each.Last) },
    { title: "Count", class: "number", cell: (each) => number(each.Count) },
    { title: "Task", cell: subject },
    { title: "Cause", class: "text", cell: (each) => sentence(each.Message) },
  ], failures.slice(0, 3)), link(to.job(job.ID, job.Namespace, "failures"), "Output and memory"));
}

/** The curves arrive later, because a node may be slow or down. `known`: the previous result, whose curves are reused. */
export async function readFailures(page, namespace, id, known) {
  const found = await page.get(path`job/${id}/failures`, { namespace });
  found.curves = new Map();
  let turn = Promise.resolve();
  for (const each of found.Failures ?? []) {
    const curve = known?.curves.get(runOf(each)) ?? {};
    found.curves.set(runOf(each), curve);
    // one request at a time: browsers allow six connections
    turn = curve.read ??= turn.then(async () => {
      curve.chart = await memoryCurve(page, namespace, found.JobID, each);
      page.draw();
    });
  }
  return found;
}

export function failureCards({ Failures, OutputHidden, curves }) {
  if (!Failures?.length) return card("Failures", empty("No failures in the last seven days."));
  const memory = (count) => count > 0 && bytes(count);
  return Failures.map((each) => card(`${subject(each)}: ${each.Message}`, [
    h(".padded", facts([
      ["Count", number(each.Count)], ["First", each.Count > 1 && ago(each.First)], ["Launch", each.LaunchID], ["Version", each.JobVersion],
      ["Allocation", link(to.alloc(each.AllocID), mono(short(each.AllocID)))], ["Node", link(to.node(each.NodeID), each.NodeName || short(each.NodeID))],
      ["Memory peak", memory(each.MemoryPeakBytes)], ["Memory limit", memory(each.MemoryLimitBytes)],
    ])),
    each.Output ? h("pre.output", { "aria-label": "Last error output" }, each.Output) : OutputHidden && empty("Viewing the output requires the read-logs capability."),
    curves.get(runOf(each)).chart && h(".history", curves.get(runOf(each)).chart),
  ], muted(ago(each.Last))));
}
