// What can be done to a job and its deployment.

import { path, put, remove } from "./api.js";
import { action } from "./dialog.js";
import { h } from "./dom.js";
import { plural, short } from "./format.js";
import { go, to } from "./page.js";
import { field } from "./widgets.js";

const RESTART_MS = 300_000;

const change = (job, part, body) => put(path`job/${job.ID}` + part, { namespace: job.Namespace }, body);

export function jobActions(page, job, why) {
  const stop = (text, purge, consequence) => action(page, text, "Job.Deregister", {
    title: `${text} ${job.ID}?`, body: h("p", consequence), danger: true,
    async work() {
      await remove(path`job/${job.ID}`, { namespace: job.Namespace, purge });
      if (purge) go(to.page("jobs"));
      return `${job.ID} was ${purge ? "purged" : "stopped"}.`;
    },
  });
  const edit = !job.ParentID && h("a.button", { href: to.job(job.ID, job.Namespace, "edit") }, "Edit");
  if (job.Stop) return [edit, start(page, job), stop("Purge", true, "The job and its versions are deleted. This cannot be undone.")];
  const launches = job.Periodic || job.ParameterizedJob;
  const runs = job.Status === "running" && !["blocked", "pending"].includes(why.Health);
  const isOver = job.Status === "dead" && job.Type !== "service";
  const hasFailures = !isOver && ["failed", "restarting", "unhealthy"].includes(why.Health);
  return [
    edit,
    job.Periodic && !job.ParameterizedJob && action(page, "Launch now", "Periodic.Force", {
      title: `Launch ${job.ID} now?`, body: h("p", "The job is launched even if an earlier launch is still running. Its schedule stays the same."),
      work: () => change(job, "/periodic/force").then(() => `${job.ID} was launched.`),
    }, "primary"),
    job.ParameterizedJob && !job.Dispatched && dispatch(page, job),
    (runs || hasFailures) && !launches && action(page, "Restart", "Job.Restart", {
      title: `Restart ${job.ID}?`, work: (_, dialog) => restart(job, dialog),
      body: h("p", "The job's allocations are restarted in place, one at a time, while the others are available. Failed ones are replaced without their delay. Closing this dialog cancels the remaining restarts."),
    }),
    stop("Stop", false, "All of the job's allocations are stopped. You can start the job again later."),
  ];
}

function start(page, job) {
  return action(page, "Start", "Job.Register", {
    title: `Start ${job.ID}?`, body: h("p", "The job runs again as it was."),
    async work() {
      await change(job, "", { Job: { ...job, Stop: false }, EnforceIndex: true, JobModifyIndex: job.JobModifyIndex });
      return `${job.ID} was started.`;
    },
  }, "primary");
}

function dispatch(page, job) {
  const { MetaRequired, MetaOptional, Payload } = job.ParameterizedJob;
  const keys = [...MetaRequired ?? [], ...MetaOptional ?? []];
  return action(page, "Dispatch", "Job.Dispatch", {
    title: `Dispatch ${job.ID}`,
    body: [
      keys.map((key, at) => field(key, h("input", { name: `meta${at}`, required: MetaRequired?.includes(key) }))),
      Payload !== "forbidden" && field("Payload", h("textarea.mono", { name: "payload", rows: 4, required: Payload === "required" })),
    ],
    async work(values) {
      const Meta = Object.fromEntries(keys.map((key, at) => [key, values[`meta${at}`]]).filter(([, value]) => value));
      const bytes = Array.from(new TextEncoder().encode(values.payload ?? ""), (each) => String.fromCharCode(each));
      const { DispatchedJobID } = await change(job, "/dispatch", { JobID: job.ID, Meta, Payload: btoa(bytes.join("")) });
      return `${DispatchedJobID} was dispatched.`;
    },
  }, "primary");
}

async function restart(job, { signal, report }) {
  addEventListener("beforeunload", (event) => event.preventDefault(), { signal });
  const warnings = [];
  let step = { Cursor: "" };
  let restarted = 0;
  let until = Date.now() + RESTART_MS;
  do {
    step = await change(job, "/restart", { Cursor: step.Cursor });
    if (step.Failure) throw new Error(`${step.Failure}. The remaining allocations were not restarted.`);
    warnings.push(...step.Warnings ?? []);
    restarted += step.Begun?.length ?? 0;
    if (step.Begun?.length || step.Finished?.length) until = Date.now() + RESTART_MS;
    const pending = (step.Pending ?? []).map((id) => short(id)).join(", ");
    if ((pending || step.Waiting) && Date.now() > until) {
      const reason = step.Waiting || `Allocation ${pending} does not pass its checks again.`;
      throw new Error(`${reason} The remaining allocations were not restarted.`);
    }
    report(step.Waiting || `Restarting ${restarted} of ${step.Total}…`);
  } while (step.Cursor && !signal.aborted);
  if (step.Cursor) return `${restarted} of ${plural(step.Total, "allocation")} were restarted.`;
  return [`Restarted ${plural(restarted, "allocation")}.`, ...warnings].join(" ");
}

export function scale(page, job, group) {
  const limits = { min: group.Scaling?.Min ?? 0, max: group.Scaling?.Max };
  return action(page, "Scale", "Job.Scale", {
    title: `Scale the group ${group.Name}`,
    body: field("Count", h("input", { type: "number", name: "count", required: true, value: group.Count, ...limits })),
    async work({ count }) {
      await change(job, "/scale", { Count: Number(count), Target: { Group: group.Name }, Message: "scaled on the web UI" });
      return `${group.Name} was scaled to ${count}.`;
    },
  });
}

export function revert(page, job, { Version }) {
  return action(page, "Revert", "Job.Revert", {
    title: `Revert ${job.ID} to version ${Version}?`, body: h("p", "That version is deployed again, as a new version."),
    async work() {
      await change(job, "/revert", { JobID: job.ID, JobVersion: Version, EnforcePriorVersion: job.Version });
      go(to.job(job.ID, job.Namespace));
      return `${job.ID} was reverted to version ${Version}.`;
    },
  });
}

export function deploymentActions(page, { ID, JobID, Namespace, TaskGroups, Status }) {
  const work = (verb, body, done) => async () => {
    await put(path`deployment/${verb}/${ID}`, { namespace: Namespace }, { DeploymentID: ID, ...body });
    return `The deployment was ${done}.`;
  };
  const isPaused = Status === "paused";
  return [
    Object.values(TaskGroups ?? {}).some((each) => each.DesiredCanaries && !each.Promoted) && action(page, "Promote", "Deployment.Promote", {
      title: `Promote the canaries of ${JobID}?`, body: h("p", "The new version then replaces the remaining allocations."),
      work: work("promote", { All: true }, "promoted"),
    }, "primary"),
    action(page, isPaused ? "Resume" : "Pause", "Deployment.Pause", {
      title: `${isPaused ? "Resume" : "Pause"} the deployment of ${JobID}?`,
      work: work("pause", { Pause: !isPaused }, isPaused ? "resumed" : "paused"),
    }),
    action(page, "Fail", "Deployment.Fail", {
      title: `Fail the deployment of ${JobID}?`, danger: true, work: work("fail", {}, "failed"),
      body: h("p", "The deployment ends. With auto_revert, the job returns to its last stable version."),
    }),
  ];
}
