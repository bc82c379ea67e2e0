// Writes or edits a job file, shows its plan, and runs exactly what was planned.

import { path, put } from "./api.js";
import { ask, toast } from "./dialog.js";
import { h } from "./dom.js";
import { number } from "./format.js";
import { definition, sourceWarning, undoesDifferences } from "./job_source.js";
import { namespaceChoice } from "./lists.js";
import { go, qualified, session, to, usualNamespace } from "./page.js";
import { button, card, diff, heading, link, muted, notice } from "./widgets.js";

const EXAMPLE = `job "hello" {
  group "web" {
    task "server" {
      driver = "docker"

      config {
        image = "nginx:alpine"
      }
    }
  }
}`;
/** Keeps the text in this tab while its user signs in again. */
const DRAFT = "encamp.draft";
const UPDATES = {
  Place: "to create", Canary: "as canary", DestructiveUpdate: "to replace", InPlaceUpdate: "to update in place",
  Migrate: "to migrate", Stop: "to stop", Preemptions: "to preempt", Ignore: "unchanged",
};

export async function run(page, name) {
  let [id, namespace] = name ? page.scoped(name) : ["", page.query("namespace") || usualNamespace()];
  page.title = id ? `Edit ${id}` : "Run a job";
  const job = id && (await page.get(path`job/${id}`, { namespace }));
  const original = job ? await definition(page, job) : {};
  const flags = Object.entries(original.VariableFlags ?? {});
  const texts = { source: original.Source ?? "", variables: withFlags(original.Variables ?? "", flags) };
  let openedAt = job && job.JobModifyIndex;
  let planned, problem, isBusy, isRefused;
  const draft = JSON.parse(sessionStorage.getItem(DRAFT));
  sessionStorage.removeItem(DRAFT);
  if (draft?.path === location.pathname) [texts.source, texts.variables, openedAt] = [draft.source, draft.variables, draft.openedAt];

  function signInAgain() {
    sessionStorage.setItem(DRAFT, JSON.stringify({ ...texts, openedAt, path: location.pathname }));
    location.reload();
  }

  const attempt = (work) => async () => {
    if (isBusy) return;
    [isBusy, problem, isRefused] = [true, "", false];
    page.draw();
    await work().catch((error) => ([problem, isRefused] = [error.message, error.status === 403]));
    isBusy = false;
    page.draw();
    // on a narrow screen, the plan is below the text
    requestAnimationFrame(() => innerWidth <= 1150 && document.querySelector(".even > :last-child")?.scrollIntoView());
  };
  const outdate = () => ((planned = null), page.draw());

  const plan = attempt(async () => {
    const { source, variables } = texts;
    const isJson = source.trimStart().startsWith("{");
    planned = null;
    const parsed = isJson ? JSON.parse(source) : await put("jobs/parse", { namespace }, { JobHCL: source, Variables: variables });
    // without this key, the servers would keep those settings of the stored job that only encamp has
    const Job = isJson ? (parsed.Job ?? parsed) : { MaxRunning: 0, ...parsed };
    const query = { namespace: Job.Namespace || namespace };
    const answer = await put(path`job/${Job.ID}/plan`, query, { Job, Diff: true });
    const Submission = { Source: source, Format: isJson ? "json" : "hcl2", Variables: isJson ? "" : variables };
    if (source === texts.source && variables === texts.variables) planned = { Job, Submission, query, answer };
  });

  async function register() {
    if (!planned) throw new Error("Plan the job again first.");
    const { Job, Submission, query, answer } = planned;
    planned = null;
    // the servers refuse the job if somebody has changed it since the plan
    await put("jobs", query, { Job, Submission, EnforceIndex: true, JobModifyIndex: answer.JobModifyIndex });
    go(to.job(Job.ID, query.namespace));
    return `${qualified(Job.ID, query.namespace)} was submitted.`;
  }

  const submit = attempt(async () => toast(await register()));

  /** What running the plan would undo, besides what the user has edited. */
  function risks() {
    const { Job, answer } = planned;
    const isChanged = job && Job.ID === id && answer.JobModifyIndex !== openedAt;
    return [
      isChanged && notice("warn", "The job was changed, stopped or deleted while you were editing it. Running this text undoes that."),
      undoesDifferences(original, answer.Diff) && sourceWarning(original),
    ].filter(Boolean);
  }

  function submitIfSure() {
    const warnings = risks();
    if (!warnings.length) return submit();
    ask(page, {
      title: `Run ${qualified(id, namespace)} as it is written here?`, verb: "Run", danger: true, work: register,
      body: [warnings, planned.answer.Diff && diff(planned.answer.Diff)],
    });
  }

  const editor = (key, label, rows, placeholder) => h("textarea.code", {
    "aria-label": label, rows, placeholder, spellcheck: "false", autocapitalize: "off", wrap: "off", value: texts[key],
    oninput: (event) => ((texts[key] = event.target.value), outdate()),
    onkeydown: (event) => event.key === "Enter" && (event.ctrlKey || event.metaKey) ? plan() : undefined,
  });

  async function upload({ target }) {
    if (target.files.length) texts.source = await target.files[0].text();
    outdate();
  }

  return () => [
    heading(page.title, { crumbs: [link(to.page("jobs"), "Jobs"), job && link(to.job(id, namespace), id)].filter(Boolean) }),
    (!planned || undoesDifferences(original, planned.answer.Diff)) && sourceWarning(original),
    h(".columns.even",
      card("Job file", [
        editor("source", "Job file", 24, EXAMPLE),
        h("details", { open: !!(texts.variables || original.Warning) }, h("summary", "Variables"), editor("variables", "Variables", 4, 'name = "value"')),
      ], [
        !job && namespaceChoice(namespace, (next) => ((namespace = next), outdate()), []),
        h("label.button", "Open a file", h("input.hidden", { type: "file", onchange: upload })),
        button("Plan", plan, { kind: planned ? null : "primary", refusal: !texts.source.trim() && "Enter a job first" }),
      ]),
      card("Plan", h(".padded.stack", { "aria-live": "polite" },
        problem && notice("bad mono", problem),
        isRefused && session.token && button("Sign in again, and keep the text", signInAgain),
        planned ? planView(planned.answer) : !problem && muted(isBusy ? "Planning…" : "A plan shows what would change. Nothing changes until you run it.")),
      planned && button("Run", submitIfSure, { kind: "primary" }))),
  ];
}

/** The values of `-var` override those of files. A list or a map is already written in HCL. */
function withFlags(text, flags) {
  const literal = (value) => (/^\s*[[{]/.test(value) ? value : JSON.stringify(value).replace(/([$%])\{/g, "$1$1{"));
  const isKept = (line) => !flags.some(([name]) => line.split("=")[0].trim() === name);
  return [...text.split("\n").filter(isKept), ...flags.map(([name, value]) => `${name} = ${literal(value)}`)].join("\n").trim();
}

function planView({ Annotations, Diff, FailedTGAllocs, Explanations, Warnings }) {
  const counts = (updates) => Object.entries(UPDATES).filter(([key]) => updates[key]).map(([key, text]) => `${number(updates[key])} ${text}`);
  const failed = Object.keys(FailedTGAllocs ?? {});
  return [
    failed.map((group) => notice("warn", h("b", `Not all allocations of group ${group} can be placed.\n`), [Explanations?.[group] ?? []].flat().join("\n"))),
    !failed.length && notice("good", "All allocations can be placed."),
    Object.entries(Annotations.DesiredTGUpdates ?? {}).map(([group, updates]) => h("p", h("b", group), `: ${counts(updates).join(", ") || "nothing to do"}`)),
    Warnings && notice("warn", Warnings.trim()),
    Diff && diff(Diff),
  ];
}
