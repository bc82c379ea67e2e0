// What can be done to a job and its deployment.

import { path, put, remove } from "./api.js";
import { action, preparedAction } from "./dialog.js";
import { h } from "./dom.js";
import { plural, sentence, short } from "./format.js";
import { go, jobName, qualified, to } from "./page.js";
import { diff, field, marked, notice } from "./widgets.js";

const RESTART_MS = 300_000;

export const groupName = (job, group) => qualified(`${job.ID}/${group.Name}`, job.Namespace);

/** Its folder comes from the submitter's machine, and its versions are no releases. */
export const hasWorkspace = (job) => job.TaskGroups.some((group) => group.Tasks.some((task) => task.Workspace));

const change = (job, part, body) => put(path`job/${job.ID}` + part, { namespace: job.Namespace }, body);

export function jobActions(page, job, why) {
  const stop = action(page, "Stop", "Job.Deregister", {
    title: `Stop ${jobName(job)}?`, danger: true,
    body: h("p", "All of the job's allocations are stopped. You can start the job again later."),
    work: () => remove(path`job/${job.ID}`, { namespace: job.Namespace }).then(() => `${jobName(job)} was stopped.`),
  });
  const mayEdit = !job.ParentID && !hasWorkspace(job) && page.may("Job.Register");
  const edit = mayEdit && h("a.button", { href: to.job(job.ID, job.Namespace, "edit") }, "Edit");
  if (job.Stop) return [edit, start(page, job), purge(page, job), deleteEverything(page, job)];
  const launches = job.Periodic || job.ParameterizedJob;
  const runs = job.Status === "running" && !["blocked", "pending"].includes(why.Health);
  const isOver = job.Status === "dead" && job.Type !== "service";
  const hasFailures = !isOver && ["failed", "restarting", "unhealthy"].includes(why.Health);
  return [
    edit,
    job.Periodic && !job.ParameterizedJob && action(page, "Launch now", "Periodic.Force", {
      title: `Launch ${jobName(job)} now?`, body: h("p", "The job is launched even if an earlier launch is still running. Its schedule stays the same."),
      work: () => change(job, "/periodic/force").then(() => `${jobName(job)} was launched.`),
    }, "primary"),
    job.ParameterizedJob && !job.Dispatched && dispatch(page, job),
    (runs || hasFailures) && !launches && action(page, "Restart", "Job.Restart", {
      title: `Restart ${jobName(job)}?`, work: (_, dialog) => restart(job, dialog),
      body: h("p", "The job's allocations are restarted in place, one at a time, while the others are available. Failed ones are replaced without their delay. Closing this dialog cancels the remaining restarts."),
    }),
    stop,
    deleteEverything(page, job),
  ];
}

const purge = (page, job) => action(page, "Purge", ["Job.Deregister", "purge-job"], {
  title: `Purge ${jobName(job)}?`, danger: true,
  body: h("p", `The job and its ${hasWorkspace(job) ? "results" : "versions"} are deleted. Its values and volumes stay. This cannot be undone.`),
  async work() {
    await remove(path`job/${job.ID}`, { namespace: job.Namespace, purge: true, job_modify_index: job.JobModifyIndex });
    go(to.page("jobs"));
    return `${jobName(job)} was purged.`;
  },
});

function deleteEverything(page, job) {
  const needs = ["HostVolume.Purge", "HostVolume.Get", "Job.Deregister", "purge-job"];
  const prepare = async () => (await import("./deletion.js")).deletion(page, job);
  return !job.ParentID && preparedAction(page, "Delete", needs, prepare, "danger");
}

/** For a job whose deployment has failed. */
export const runAgain = (page, job) => action(page, "Run again", "Job.Register", {
  title: `Run ${jobName(job)} again?`,
  body: h("p", `Version ${job.Version} gets a new deployment, without any change.`),
  async work() {
    const { ID, Namespace: namespace, JobModifyIndex } = job;
    await put(path`encamp/job/${ID}/run-again`, { namespace }, { JobModifyIndex });
    return `${jobName(job)} is being deployed again.`;
  },
}, "primary");

export const launchNow = (page, job, group) => action(page, "Launch now", "Periodic.Force", {
  title: `Launch ${groupName(job, group)} now?`,
  body: h("p", "It runs with the current release. Its schedule stays the same."),
  async work() {
    await change(job, "/periodic/force", { Group: group.Name });
    return `${groupName(job, group)} was launched.`;
  },
});

function start(page, job) {
  return action(page, "Start", "Job.Revert", {
    title: `Start ${jobName(job)}?`, body: h("p", "The job runs again as it was."),
    async work() {
      await put(path`encamp/job/${job.ID}/start`, { namespace: job.Namespace });
      return `${jobName(job)} was started.`;
    },
  }, "primary");
}

function dispatch(page, job) {
  const { MetaRequired, MetaOptional, Payload } = job.ParameterizedJob;
  const keys = [...MetaRequired ?? [], ...MetaOptional ?? []];
  return action(page, "Dispatch", "Job.Dispatch", {
    title: `Dispatch ${jobName(job)}`,
    body: [
      keys.map((key, at) => field(key, h("input", { name: `meta${at}`, required: MetaRequired?.includes(key) }))),
      Payload !== "forbidden" && field("Payload", h("textarea.mono", { name: "payload", rows: 4, required: Payload === "required" })),
    ],
    async work(values) {
      const Meta = Object.fromEntries(keys.map((key, at) => [key, values[`meta${at}`]]).filter(([, value]) => value));
      const bytes = Array.from(new TextEncoder().encode(values.payload ?? ""), (each) => String.fromCharCode(each));
      const { DispatchedJobID } = await change(job, "/dispatch", { JobID: job.ID, Meta, Payload: btoa(bytes.join("")) });
      return `${qualified(DispatchedJobID, job.Namespace)} was dispatched.`;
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
  if (step.Cursor) return `${restarted} of ${plural(step.Total, "allocation")} of ${jobName(job)} were restarted.`;
  return [`Restarted ${plural(restarted, "allocation")} of ${jobName(job)}.`, ...warnings].join(" ");
}

export function scale(page, job, group) {
  const limits = { min: group.Scaling?.Min ?? 0, max: group.Scaling?.Max };
  return action(page, "Scale", "Job.Scale", {
    title: `Scale ${groupName(job, group)}`,
    body: field("Count", h("input", { type: "number", name: "count", required: true, value: group.Count, ...limits })),
    async work({ count }) {
      await change(job, "/scale", { Count: Number(count), Target: { Group: group.Name }, Message: "scaled on the web UI" });
      return `${groupName(job, group)} was scaled to ${count}.`;
    },
  });
}

/** So that no container stops before its older image is there. Closing the dialog meanwhile changes nothing. */
export async function fetchImages(job, JobVersion, { signal, report }) {
  report("The nodes are getting the images…");
  await put(path`encamp/job/${job.ID}/fetch-images`, { namespace: job.Namespace }, { JobVersion });
  if (signal.aborted) throw new Error(`${jobName(job)} was not changed.`);
}

export const warningsOf = (plan) => plan.Warnings.map((text) => notice("warn", marked(`${sentence(text)}.`)));

export const revertTo = (job, wish) => change(job, "/revert", { JobID: job.ID, ...wish }).catch((error) => {
  if (error.cause !== "other_version") throw error;
  throw new Error(`Nothing was changed, because somebody has changed ${jobName(job)} meanwhile. Close this, and look at it again.`);
});

export function revert(page, job, { Version }) {
  return preparedAction(page, "Revert", "Job.Revert", async () => {
    const plan = await page.get(path`encamp/job/${job.ID}/revert-plan`, { namespace: job.Namespace, job_version: Version });
    return {
      title: `Revert ${jobName(job)} to version ${Version}?`, isWide: true,
      body: [h("p", "That version is deployed again, as a new version."), warningsOf(plan), diff(plan.Diff, { isBrief: true })],
      async work(_, dialog) {
        await fetchImages(job, Version, dialog);
        await revertTo(job, { JobVersion: Version, EnforcePriorVersion: plan.CurrentVersion });
        go(to.job(job.ID, job.Namespace));
        return `${jobName(job)} was reverted to version ${Version}.`;
      },
    };
  });
}

export function deploymentActions(page, { ID, JobID, Namespace, Status }, actions) {
  const name = qualified(JobID, Namespace);
  const work = (verb, body, done) => async () => {
    await put(path`deployment/${verb}/${ID}`, { namespace: Namespace }, { DeploymentID: ID, ...body });
    return `The deployment of ${name} was ${done}.`;
  };
  const isPaused = Status === "paused";
  return [
    actions.includes("promote") && action(page, "Promote", "Deployment.Promote", {
      title: `Promote the canaries of ${name}?`, body: h("p", "The new version then replaces the remaining allocations."),
      work: work("promote", { All: true }, "promoted"),
    }, "primary"),
    action(page, isPaused ? "Resume" : "Pause", "Deployment.Pause", {
      title: `${isPaused ? "Resume" : "Pause"} the deployment of ${name}?`,
      work: work("pause", { Pause: !isPaused }, isPaused ? "resumed" : "paused"),
    }),
    actions.includes("fail") && action(page, "Fail", "Deployment.Fail", {
      title: `Fail the deployment of ${name}?`, danger: true, work: work("fail", {}, "failed"),
      body: h("p", "The deployment ends. With auto_revert, the job returns to its last stable version."),
    }),
  ];
}
