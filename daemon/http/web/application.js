// The first page of a job: its alerts, URLs, services, schedules, release and backups.

import { optional, path } from "./api.js";
import { preparedAction } from "./dialog.js";
import { h } from "./dom.js";
import { bytes, megahertz, MIB, number, plural, sentence, sum } from "./format.js";
import { launchNow, scale } from "./job_actions.js";
import { to } from "./page.js";
import { lastBackup } from "./volumes.js";
import {
  ago, badge, button, card, facts, link, marked, meter, mono, muted, notice, outside, table,
} from "./widgets.js";

const GROUPS_MAX = 100;
const INSTANCES_MAX = 500;
const MACHINES_MAX = 4;
const BACKGROUND_MS = 10_000;
const LIVE = ["pending", "running", "restarting"];

const isStaying = (instance) => instance.status === "running" && instance.desired === "run";
const buttonLink = (href, text) => h("a.button", { href }, text);
export const launches = (job) => !job.ParentID && (job.Periodic || job.ParameterizedJob);
const hasInputs = (job) => !launches(job) && job.TaskGroups.some((group) => group.Inputs);
const hasRoutes = (job) => job.TaskGroups.flatMap((group) => [group, ...group.Tasks])
  .some((owner) => owner.Services?.some((service) => service.Routes?.length));

/** Its parts can be drawn once `placed` and the first `load(job)` have resolved. */
export function application(page, id, namespace) {
  let allocs, routes, schedules, progress, progressCards, alerts, volumes, rehearsals, isReadingBackground;
  const read = (route, query) => page.get(route, { namespace, ...query });

  /** These have no events, and cost the servers more. The page appears without them. */
  async function readBackground() {
    const [listed, summaries] = await Promise.all([optional(read("alerts")), optional(read("volumes/summaries"))]);
    alerts = listed?.Alerts?.filter((alert) => alert.JobID === id);
    volumes = summaries?.Summaries?.filter((summary) => summary.Jobs?.includes(id) && !summary.Volume.CopyOf);
    const hasBackups = volumes?.some((summary) => summary.LastBackup);
    if (hasBackups) rehearsals = (await read("encamp/rehearsals", { job_id: id })).Jobs?.[0];
  }

  async function load(job) {
    let batch;
    [routes, schedules, progress, batch] = await Promise.all([
      hasRoutes(job) && read("routes", { job: id }),
      job.TaskGroups.some((group) => group.Schedule) && read(path`encamp/job/${id}/schedules`),
      hasInputs(job) && read(path`encamp/job/${id}/progress`, { failures: true }),
      hasInputs(job) && import("./batch.js"),
    ]);
    progressCards = batch.progressCards;
    if (!isReadingBackground) page.every(BACKGROUND_MS, readBackground);
    isReadingBackground = true;
  }

  const columns = "id,name,node,status,desired";
  const query = { table: "allocs", namespace, job: id, search: LIVE.join("|"), count: INSTANCES_MAX, columns };
  const placed = page.table(query, (frame) => (allocs = frame));
  // the events of a run are not those of its job
  page.followProgress(() => schedules?.Schedules?.some((schedule) => schedule.Runs?.[0].Outcome === "pending"));
  return {
    load,
    placed,
    progress: (job) => progress && progressCards(page, job, progress),
    alerts: () => alerts?.length > 0 && alertsCard(alerts),
    cards: (job, why, actions) => [
      routes?.length > 0 && urlsCard(page, job, routes),
      servicesCard(page, job, why, allocs),
      schedules && schedulesCard(page, job, schedules.Schedules ?? []),
      h(".cards", releaseCard(page, job, actions), volumes?.length > 0 && dataCard(page, job, volumes, rehearsals, actions)),
    ],
  };
}

function alertsCard(alerts) {
  const severity = (alert) => (alert.Critical ? badge("failed", "critical") : badge("warning"));
  return card("Open alerts", table([
    { title: "Status", cell: (alert) => (alert.SilencedUntil ? badge("silenced") : severity(alert)) },
    { title: "Summary", class: "text", cell: (alert) => marked(sentence(alert.Summary)) },
    { title: "Since", class: "wide", cell: (alert) => ago(alert.Since || alert.Event) },
  ], alerts), link(to.page("alerts"), "All alerts"));
}

function urlsCard(page, job, routes) {
  const requests = (route) => buttonLink(to.job(job.ID, job.Namespace, "requests", { route: route.ID }), "Requests");
  const details = (route) => buttonLink(to.page(`routes/${encodeURIComponent(route.ID)}`), "Details");
  return card("URLs", h(".with-buttons", table([
    { title: "URL", class: "text", cell: (route) => outside(route.URL, route.URL) },
    { title: "Status", cell: (route) => badge(route.Status) },
    { title: "Requests/s", class: "number wide", cell: (route) => route.RequestsPerSecond },
    { title: "Errors", class: "number wide", cell: (route) => `${route.ErrorPercent ?? 0}%` },
    { title: "", cell: (route) => h(".actions", page.may("Route.Logs") && requests(route), details(route)) },
  ], routes)));
}

/** The buttons that every group has. `instance`: one that runs, if there is any. */
function groupButtons(page, job, group, instance) {
  const task = group.Tasks.find((candidate) => !candidate.Lifecycle) ?? group.Tasks[0];
  const view = (name) => to.job(job.ID, job.Namespace, name, { group: group.Name });
  const shell = async () => (await import("./shell.js")).goToShell(instance.id, task.Name);
  const mayRun = !job.Stop && !job.ParentID && page.may("Job.RunOnce") && page.mayExec(task);
  return [
    page.may("FileSystem.Logs") && buttonLink(view("logs"), "Logs"),
    instance && page.mayExec(task) && button("Shell", shell),
    mayRun && buttonLink(view("once"), "Run once"),
  ];
}

/** Each machine leads to an allocation on it. */
function machines(instances) {
  const byNode = [...Map.groupBy(instances, (instance) => instance.node).values()];
  const machine = ([first, ...others]) =>
    h("a", { href: to.alloc(first.id), title: first.name }, first.node,
      others.length > 0 && muted(` ×${others.length + 1}`));
  const shown = byNode.slice(0, MACHINES_MAX).map((onNode, at) => [at > 0 && ", ", machine(onNode)]);
  return [shown, byNode.length > MACHINES_MAX && muted(" and more")];
}

function servicesCard(page, job, why, allocs) {
  const instances = allocs.rows.filter((row) => LIVE.includes(row.status));
  const states = new Map(why.Groups?.map((state) => [state.Group, state]));
  // the name of an allocation is JOB.GROUP[INDEX]
  const byGroup = Map.groupBy(instances, ({ name }) => name.slice(job.ID.length + 1, name.lastIndexOf("[")));
  const instancesOf = (group) => byGroup.get(group.Name) ?? [];
  const total = (group, name) => sum(group.Tasks.map((task) => task.Resources?.[name] ?? 0));
  const cpu = (group) =>
    (total(group, "Cores") ? plural(total(group, "Cores"), "core") : megahertz(total(group, "CPU")));
  const running = (group) => {
    if (launches(job)) return muted(`${number(group.Count)} in each launch`);
    const { Running = 0, Canaries = 0, Desired = group.Count, Missing } = states.get(group.Name) ?? {};
    if (group.Once && !Running) return muted("runs with a release");
    if (group.Inputs) return number(Running);
    const serving = Running - Canaries;
    return meter(serving, Desired, `${number(serving)} / ${number(Desired)}`, Missing ? "warn" : "good");
  };
  const isScalable = (group) => !job.Type.startsWith("sys") && !launches(job) && !group.Once && !group.Inputs;
  const buttons = (group) => h(".actions",
    groupButtons(page, job, group, instancesOf(group).find(isStaying)),
    isScalable(group) && scale(page, job, group));
  const noun = job.Type.endsWith("batch") ? "Group" : "Service";
  const columns = [
    { title: noun, cell: (group) => h("b", group.Name) },
    { title: "Running", cell: running },
    { title: "Machines", cell: (group) => machines(instancesOf(group)) },
    { title: "CPU", class: "number wide", cell: cpu },
    { title: "Memory", class: "number wide", cell: (group) => bytes(total(group, "MemoryMB") * MIB) },
    { title: "", cell: buttons },
  ];
  const groups = job.TaskGroups.filter((group) => !group.Schedule);
  const notes = (why.Groups ?? []).slice(0, GROUPS_MAX).filter((state) => state.Autoscaling)
    .map((state) => h("p.note.muted", `Autoscaling of ${state.Group}: ${state.Autoscaling}.`));
  notes.push(...[...why.Waits ?? [], ...why.Notes ?? []].map((text) => h("p.note", marked(text))));
  const isPartial = allocs.Matching > allocs.rows.length;
  if (isPartial) notes.push(h("p.note.muted", `The machines are those of ${INSTANCES_MAX} allocations.`));
  return card(`${noun}s`, [notes, h(".with-buttons", table(columns, groups.slice(0, GROUPS_MAX)))],
    groups.length > GROUPS_MAX && muted(`${GROUPS_MAX} of ${number(groups.length)}`));
}

function schedulesCard(page, job, schedules) {
  const scheduleOf = (group) => schedules.find((schedule) => schedule.Group === group.Name) ?? {};
  const lastRun = (group) => {
    const run = scheduleOf(group).Runs?.[0];
    if (!run) return muted("has not run yet");
    const output = run.Outcome === "failed" && [" ", link(to.job(job.ID, job.Namespace, "failures"), "Why")];
    return [badge(run.Outcome), " ", ago(run.Launch), output];
  };
  const buttons = (group) => h(".actions", groupButtons(page, job, group), !job.Stop && launchNow(page, job, group));
  return card("Schedules", h(".with-buttons", table([
    { title: "Service", cell: (group) => h("b", group.Name) },
    { title: "Cron", class: "wide", cell: ({ Schedule }) => [mono(Schedule.Cron), muted(` ${Schedule.TimeZone}`)] },
    { title: "Next run", class: "wide", cell: (group) => ago(scheduleOf(group).Next) },
    { title: "Last run", cell: lastRun },
    { title: "", cell: buttons },
  ], job.TaskGroups.filter((group) => group.Schedule))));
}

/** An image's name, with the start of the digest or upload that it stands for in this version. */
function imageOf({ Config, ImagePin: pin }) {
  const [kind, identity] = pin?.Digest ? ["digest", pin.Digest] : ["upload", pin?.Upload];
  return identity ? `${Config.image} (${kind} ${identity.split(":").at(-1).slice(0, 12)})` : Config.image;
}

function imagesOf(job) {
  const containers = job.TaskGroups.flatMap((group) => group.Tasks).filter((task) => task.Config?.image);
  return [...new Set(containers.map(imageOf))];
}

/** The commit and the images of a version, after `others`. */
export function releaseFacts(job, others = []) {
  const images = imagesOf(job).slice(0, GROUPS_MAX).map((image) => h("div", mono(image)));
  const commit = job.Commit && mono(job.Commit.slice(0, 12));
  const pairs = [...others, ["Commit", commit], ["Images", images.length > 0 && images]];
  return pairs.some(([, value]) => value) && h(".padded.release", facts(pairs));
}

const release = () => import("./release.js");

function releaseCard(page, job, actions) {
  const check = async () => (await release()).outdatedImages(page, job);
  const rollBack = async () => (await release()).rollback(page, job);
  const submitted = [["Submitted by", job.SubmittedBy]];
  return card([`Release: version ${job.Version} `, job.Stable && badge("stable")], releaseFacts(job, submitted), [
    imagesOf(job).length > 0 && preparedAction(page, "Check images", "Image.Check", check),
    actions.includes("roll-back") && preparedAction(page, "Roll back", "Job.Revert", rollBack),
  ]);
}

function outcome({ Result, Stage, Day, Reason }) {
  const status = Result === "passed" ? "healthy" : Result;
  return [Result ? badge(status, Result) : badge("pending", Stage), " ", ago(Day), " ", sentence(Reason)];
}

function lastRehearsal({ Rehearsals, Refusal } = {}) {
  return h(".note.stack",
    h("p", "Last rehearsal of a restore: ", Rehearsals ? outcome(Rehearsals[0]) : muted("never")),
    Refusal && notice("warn", "The last scheduled rehearsal could not begin: ", marked(Refusal)));
}

function dataCard(page, job, volumes, rehearsals, actions) {
  const backup = (summary) => [lastBackup(summary), summary.BackupProblem && [" ", badge("failed", "backup problem")]];
  const canUndo = actions.includes("roll-back-with-data");
  const undo = async () => (await release()).rollback(page, job, { withData: true });
  return card("Data", [
    table([
      { title: "Volume", cell: ({ Volume }) => link(to.volume(Volume.ID, Volume.Namespace), Volume.Name) },
      { title: "Machine", class: "wide", cell: (summary) => summary.NodeName },
      { title: "Last backup", class: "text", cell: backup },
    ], volumes),
    lastRehearsal(rehearsals),
  ], canUndo && preparedAction(page, "Roll back with data", ["Job.RevertWithData", "HostVolume.Restore"], undo));
}
