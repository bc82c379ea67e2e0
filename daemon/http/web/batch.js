// The progress of a batch job over its inputs, its failed inputs, and their retry.

import { path, put } from "./api.js";
import { action } from "./dialog.js";
import { h } from "./dom.js";
import { number, plural, sentence, short, tone } from "./format.js";
import { jobName, to } from "./page.js";
import { ago, card, field, link, marked, mono, muted, notice, stacked, table } from "./widgets.js";

const FAILURES_MAX = 50;
const LINES_MAX = 5;
const MINUTE_NS = 60e9;
const STATUSES = { succeeded: "healthy", failed: "failed", running: "pending" };

const where = ({ AllocID, NodeName }) => [link(to.alloc(AllocID), mono(short(AllocID))), ` on ${NodeName}`];

function retry(page, job, status) {
  const rest = status.Total - status.Succeeded;
  // a change of a limit, and the retry of a stopped job, submit the job again
  const maySubmit = page.may("Job.Register");
  const limit = (cause, label, name) => maySubmit && status.Failures?.some((failure) => failure[cause])
    && field(label, h("input", { name, type: "number", min: 1 }), "Leave it empty to keep the limit.");
  const isNeeded = status.Failed > 0 || (status.IsOver && rest > 0);
  return isNeeded && (maySubmit || !status.IsStopped) && action(page, "Retry", "Job.Retry", {
    title: `Retry ${plural(status.IsOver ? rest : status.Failed, "input")} of ${jobName(job)}?`,
    body: [
      h("p", "Only the inputs that have failed or were cancelled run again."),
      limit("IsOutOfMemory", "Memory in MB", "memory"), limit("IsTimedOut", "Timeout in minutes", "minutes"),
    ],
    async work({ memory = 0, minutes = 0 }) {
      const limits = { MemoryMB: Number(memory), Timeout: minutes * MINUTE_NS };
      await put(path`encamp/job/${job.ID}/retry`, { namespace: job.Namespace }, limits);
      return `${jobName(job)} runs these inputs again.`;
    },
  }, "primary");
}

const failed = (title, failure) => h(".reason",
  h("h3", title, " ", muted(where(failure))), h("p", sentence(failure.Cause)),
  failure.LastLines && h("p.quoted", failure.LastLines.slice(-LINES_MAX).join("\n")));

/** `status`: the answer of Batch.Status. */
export function progressCards(page, job, status) {
  const { Total, Succeeded, Failed, Running } = status;
  const rest = Total - Succeeded - Failed - Running;
  const restWord = status.IsOver ? "not run" : "waiting";
  const counts = { succeeded: Succeeded, failed: Failed, running: Running, [restWord]: rest };
  const failures = (status.Failures ?? []).slice(0, FAILURES_MAX);
  return [
    card(`${number(Succeeded)} of ${plural(Total, "input")} done`, [
      h(".padded.stack", stacked(counts, null, (word) => tone(STATUSES[word])),
        status.Waits && notice("warn", "Nothing runs, because:", status.Waits.map((line) => h("p", marked(line))))),
      Succeeded < Total && status.FailedStarts?.map((failure) => failed("The command could not start", failure)),
      status.LongestRunning && table([
        { title: "Running longest", class: "text", cell: (running) => mono(running.Input || running.Number) },
        { title: "Placed", cell: (running) => ago(Date.now() * 1e6 - running.Age) },
        { title: "Allocation", cell: where },
        { title: "Last event", class: "wide text", cell: (running) => running.Event },
      ], status.LongestRunning),
    ], retry(page, job, status)),
    failures.length > 0 && card("Failed inputs",
      failures.map((failure) => failed(mono(failure.Input || failure.Group), failure)),
      Failed > failures.length && muted(`The first ${failures.length} of ${number(Failed)}`)),
  ];
}
