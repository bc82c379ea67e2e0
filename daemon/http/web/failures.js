// The failure history of a job.

import { h } from "./dom.js";
import { bytes, number, sentence, short } from "./format.js";
import { to } from "./page.js";
import { ago, card, empty, facts, link, mono, muted, table } from "./widgets.js";

const subject = ({ Group, Task }) => (Task && Task !== Group ? `${Group}/${Task}` : Group);

export function recentFailures(job, failures) {
  return failures?.length > 0 && card("Recent failures", table([
    { title: "Last", cell: (each) => ago(each.Last) },
    { title: "Count", class: "number", cell: (each) => number(each.Count) },
    { title: "Task", cell: subject },
    { title: "Cause", class: "text", cell: (each) => sentence(each.Message) },
  ], failures.slice(0, 3)), link(to.job(job.ID, job.Namespace, "failures"), "Output and memory"));
}

export function failureCards({ Failures, OutputHidden }, curve) {
  if (!Failures?.length) return card("Failures", empty("No failure in the last seven days."));
  const memory = (count) => count > 0 && bytes(count);
  return Failures.map((each) => card(`${subject(each)}: ${each.Message}`, [
    h(".padded", facts([
      ["Count", number(each.Count)], ["First", each.Count > 1 && ago(each.First)], ["Launch", each.LaunchID], ["Version", each.JobVersion],
      ["Allocation", link(to.alloc(each.AllocID), mono(short(each.AllocID)))], ["Node", link(to.node(each.NodeID), each.NodeName || short(each.NodeID))],
      ["Memory peak", memory(each.MemoryPeakBytes)], ["Memory limit", memory(each.MemoryLimitBytes)],
    ])),
    each.Output ? h("pre.output", { "aria-label": "Last error output" }, each.Output) : OutputHidden && empty("The output needs read-logs."),
    curve?.(each),
  ], muted(ago(each.Last))));
}
