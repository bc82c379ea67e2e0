// One job: why it does not run, its deployment, groups, allocations, versions and definition.

import { optional, path } from "./api.js";
import { application, launches, releaseFacts } from "./application.js";
import { h } from "./dom.js";
import { sentence, short, tone } from "./format.js";
import { deploymentActions, jobActions, revert, runAgain } from "./job_actions.js";
import { failureCards, readFailures, recentFailures } from "./failures.js";
import { definition, sourceWarning } from "./job_source.js";
import { jobLogs } from "./logs.js";
import { deploymentBadge, listing } from "./lists.js";
import { qualified, to } from "./page.js";
import { instances } from "./services.js";
import { usageCard } from "./usage.js";
import { ago, badge, card, diff, empty, facts, heading, link, meter, mono, muted, notice, outside, pairs, source, table, tabs } from "./widgets.js";

const TABS = [
  "", "logs", "environment", "failures", "usage", "versions", "definition", "allocations", "deployments", "evaluations",
  "services",
];
const TABLES = { allocations: "allocs", deployments: "deployments", evaluations: "evals" };
/** Views whose modules are loaded when they are opened, so that the first page need not wait for them. */
const LOADED_LATER = {
  environment: async (...given) => (await import("./environment.js")).environment(...given),
  once: async (...given) => (await import("./once.js")).once(...given),
  requests: async (...given) => (await import("./requests.js")).requests(...given),
};
const GROUPS_MAX = 100;

export async function job(page, name, tab) {
  const [id, namespace] = page.scoped(name);
  tab = TABS.includes(tab) || Object.hasOwn(LOADED_LATER, tab) ? tab : "";
  page.title = qualified(id, namespace);
  const read = (part, query) => page.get(path`job/${id}` + part, { namespace, ...query });
  let job, why, deployment, more, actions;
  if (!(await optional(read("")))) {
    // the history outlasts its job; without one, this request shows why the job cannot be read
    more = await readFailures(page, namespace, id, more);
    return () => [heading(id, { crumbs: [link(to.page("jobs"), "Jobs")], note: "This job was garbage collected." }), failureCards(more)];
  }

  const overview = !tab && application(page, id, namespace);

  /** What the servers say is possible now. During their upgrade they do not say. */
  async function readActions() {
    if (tab && tab !== "deployments") return [];
    const outcome = page.get(path`encamp/job/${id}/outcome`, { namespace, skips_routes: true });
    return (await outcome.catch(() => null))?.Actions ?? [];
  }

  async function load() {
    [job, why, deployment, actions] = await Promise.all([read(""), read("/why"), read("/deployment"), readActions()]);
    if (overview) await overview.load(job);
    if (tab === "versions") more = await read("/versions", { diffs: true });
    if (tab === "definition") more = await definition(page, job);
    if (tab === "failures") more = await readFailures(page, namespace, id, more);
    if (tab === "services") more = await read("/services", { all: true });
    if (!tab && launches(job)) more = await page.get("jobs", { namespace, prefix: `${id}/`, per_page: 50, reverse: true });
  }

  // a topic cannot name a key with a colon
  const topics = ["Job", "Allocation", "Deployment", "Evaluation"].map((each) => `${each}:${id.includes(":") ? "*" : id}`);
  const [rows] = await Promise.all([
    TABLES[tab] && listing(page, TABLES[tab], { namespace, job: id }, sentence(tab)),
    page.watch(topics, namespace, load),
    page.askRights(namespace, `nomad/jobs/${id}`, ["purge-job", "alloc-node-exec"]),
    overview.placed,
  ]);
  const loadedLater = await LOADED_LATER[tab]?.(page, () => job);
  const shownTabs = TABS.filter((name) => name !== "logs" || page.may("FileSystem.Logs"));

  const bodies = {
    "": () => [
      // the progress of a batch run has its failures, and what it waits for
      overview.progress(job) || whyCard(why),
      overview.alerts(), deploymentCard(page, job, deployment, actions), overview.cards(job, why, actions),
      recentFailures(job, why.Failures),
      launches(job) && launchesCard(more),
      job.Meta && Object.keys(job.Meta).length > 0 && card("Meta", pairs(job.Meta)),
    ],
    logs: tab === "logs" && jobLogs(page, job),
    failures: () => failureCards(more),
    usage: tab === "usage" && usageCard(page, path`job/${id}/usage`, { namespace }),
    versions: () => more.Versions.map((each, at) => versionCard(page, job, each, more.Diffs?.[at])),
    definition: () => [sourceWarning(more), card(`Version ${more.Version}`, source(more.Source))],
    allocations: () => rows(),
    deployments: () => [deploymentCard(page, job, deployment, actions), rows()],
    evaluations: () => rows(),
    services: () => card("Service instances", instances(more ?? [])),
  };
  return () => [
    heading(id, {
      crumbs: [link(to.page("jobs"), "Jobs"), link(to.page("jobs", { namespace }), namespace)],
      status: badge(why.Health || job.Status), note: job.UI?.Description, actions: jobActions(page, job, why),
    }),
    facts([
      ["Type", job.Type], ["Version", job.Version], ["Submitted", ago(job.SubmitTime)], ["Priority", job.Priority],
      ["Datacenters", job.Datacenters?.join(", ")], ["Node pool", job.NodePool],
      ["Schedule", job.Periodic && mono(job.Periodic.Spec || job.Periodic.Specs?.join(", "))],
      ["Next launch", why.NextLaunch > 0 && ago(why.NextLaunch)],
      ["Launched by", job.ParentID && link(to.job(job.ParentID, namespace), job.ParentID)],
      ["Links", job.UI?.Links?.map((each) => [outside(each.URL, each.Label || each.URL), " "])],
    ]),
    tabs(shownTabs.map((each) => [sentence(each || "overview"), to.job(id, namespace, each), each === tab])),
    (loadedLater ?? bodies[tab])(),
  ];
}

/** A reason, with its commands set off and its allocation as a link. */
function marked(line) {
  return line.split(/(`[^`]+`|(?<=\] \()[0-9a-f]{8}(?= on |\)))/).map((part, at) =>
    (at % 2 === 0 ? part : part.startsWith("`") ? h("code", part.slice(1, -1)) : link(to.alloc(part), mono(part))));
}

function whyCard(why) {
  const groups = (why.Groups ?? []).filter((each) => each.Lines?.length);
  if (why.Ok && !groups.length) return null;
  const reasons = (group) => {
    const chain = group.WaitsFor ?? [];
    // the lines repeat the chain, and the reason for giving up
    const isShown = (line) => [...chain, group.Abandoned].some((each) => each && line.includes(each));
    const lines = group.Lines.filter((line) => !isShown(line));
    return h(".reason",
      h("h3", `Group ${group.Group} `, muted(`${group.Running - group.Canaries} of ${group.Desired} running`)),
      group.Abandoned && h("p", badge("abandoned"), ` The group will not run: ${group.Abandoned}`),
      chain.length > 0 && h("ol.chain", chain.map((each, at) => h("li", at ? "That dependency is waiting because " : "The group is waiting because ", each))),
      lines.map((line) => (/^\s*\| /.test(line) ? h("p.quoted", line.replace(/^\s*\| /, "")) : h("p", marked(line)))));
  };
  return h("section.card.why", { class: tone(why.Health), "aria-label": "Why" },
    h("header", h("h2", sentence(why.Headline)),
      why.BlockedEval && link(to.evaluation(why.BlockedEval), `Blocked evaluation ${short(why.BlockedEval)}`)),
    groups.slice(0, GROUPS_MAX).map(reasons));
}

function deploymentCard(page, job, deployment, actions) {
  if (!deployment || ["successful", "cancelled"].includes(deployment.Status)) return null;
  const canaries = ({ DesiredCanaries, PlacedCanaries, Promoted }) =>
    (DesiredCanaries ? `${PlacedCanaries?.length ?? 0} / ${DesiredCanaries}${Promoted ? ", promoted" : ""}` : muted("none"));
  const isActive = deployment.Status !== "failed";
  const columns = [
    { title: "Group", cell: (each) => each.name },
    { title: "Healthy", cell: (each) => meter(each.HealthyAllocs, each.DesiredTotal, `${each.HealthyAllocs} / ${each.DesiredTotal}`, "good") },
    { title: "Canaries", cell: canaries },
    { title: "Placed", class: "number wide", cell: (each) => each.PlacedAllocs },
    { title: "Unhealthy", class: "number wide", cell: (each) => each.UnhealthyAllocs },
    isActive && { title: "Progress deadline", class: "wide", cell: (each) => (each.Waiting ? muted("waits") : ago(each.RequireProgressBy)) },
  ];
  const groups = Object.entries(deployment.TaskGroups ?? {}).map(([name, each]) => ({ name, ...each }));
  return card([`Deployment of version ${deployment.JobVersion} `, deploymentBadge(deployment.Status)],
    [h("p.note.muted", sentence(deployment.StatusDescription)), table(columns, groups.slice(0, GROUPS_MAX))],
    [isActive && deploymentActions(page, deployment, actions), actions.includes("retry") && runAgain(page, job)]);
}

function launchesCard(jobs) {
  return card("Launched jobs", table([
    { title: "Job", cell: (each) => link(to.job(each.ID, each.Namespace), each.ID) },
    { title: "Status", cell: (each) => badge(each.Health || each.Status) },
    { title: "Launched", class: "wide", cell: (each) => ago(each.SubmitTime) },
  ], jobs ?? [], "Nothing was launched yet."));
}

function versionCard(page, job, version, change) {
  const isCurrent = version.Version === job.Version;
  const title = [
    `Version ${version.Version} `, isCurrent && badge("pending", "current"), " ", version.Stable && badge("stable"), " ",
    version.VersionTag && h("span.tag", version.VersionTag.Name),
  ];
  return card(title, [releaseFacts(version), change ? diff(change) : empty("This is the oldest version that is kept.")],
    [muted([ago(version.SubmitTime), version.SubmittedBy && ` by ${version.SubmittedBy}`]), !isCurrent && revert(page, job, version)]);
}

export async function evaluation(page, id) {
  page.title = `Evaluation ${short(id)}`;
  let found, allocs;
  await page.watch([`Evaluation:${id}`], "*", async () => {
    found = await page.get(path`evaluation/${id}`);
    allocs = await page.get(path`evaluation/${found.ID}/allocations`, { namespace: found.Namespace, per_page: 100 });
  });
  const other = (each) => each && link(to.evaluation(each), mono(short(each)));
  const excluded = (metric) => ({
    "nodes evaluated": metric.NodesEvaluated, ...metric.ConstraintFiltered,
    ...Object.fromEntries(Object.entries(metric.DimensionExhausted ?? {}).map(([name, count]) => [`${name} exhausted`, count])),
  });
  return () => [
    heading(page.title, { crumbs: [link(to.page("evaluations"), "Evaluations")], status: badge(found.Status), note: found.StatusDescription }),
    facts([
      ["Job", link(to.job(found.JobID, found.Namespace), found.JobID)], ["Trigger", found.TriggeredBy], ["Priority", found.Priority],
      ["Created", ago(found.CreateTime)], ["Node", found.NodeID && link(to.node(found.NodeID), mono(short(found.NodeID)))],
      ["Previous", other(found.PreviousEval)], ["Next", other(found.NextEval)], ["Blocked", other(found.BlockedEval)],
    ]),
    Object.entries(found.FailedTGAllocs ?? {}).map(([group, metric]) => card(`Group ${group} was not placed`, pairs(excluded(metric)))),
    card("Placed allocations", table([
      { title: "ID", cell: (each) => link(to.alloc(each.ID), mono(short(each.ID))) },
      { title: "Name", cell: (each) => each.Name },
      { title: "Status", cell: (each) => badge(each.ClientStatus) },
      { title: "Node", class: "wide", cell: (each) => link(to.node(each.NodeID), each.NodeName) },
    ], allocs ?? [])),
  ];
}
