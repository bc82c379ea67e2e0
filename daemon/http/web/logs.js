// The output of a task, or of all tasks of a job. The nodes search it, and a server merges it and names its gaps.

import { follow, path, request } from "./api.js";
import { h, save } from "./dom.js";
import { date, plural, sentence, short } from "./format.js";
import { coloured } from "./log_colours.js";
import { card, muted, notice, searchBox, select } from "./widgets.js";

const KEPT_LINES = 2000;
const TYPING_MS = 300;
const TYPES = ["stdout", "stderr"];
const AGES_MS = { "15m": 15 * 60_000, "1h": 3600_000, "24h": 24 * 3600_000 };
const PERIODS = [
  ["", "All kept logs"], ["15m", "Last 15 minutes"], ["1h", "Last hour"], ["24h", "Last 24 hours"],
  ["today", "Today"], ["yesterday", "Yesterday"], ["other", "Another period"],
];
const TIME_OF_DAY = { hour: "2-digit", minute: "2-digit", second: "2-digit" };
const CLOCK = new Intl.DateTimeFormat("en-GB", { ...TIME_OF_DAY, fractionalSecondDigits: 3 });
const DAY = new Intl.DateTimeFormat("en-GB", { day: "numeric", month: "short" });
const MOMENT = new Intl.DateTimeFormat("en-GB", { day: "numeric", month: "short", ...TIME_OF_DAY });

export function logs(page, current) {
  const alloc = current();
  const names = alloc.Job?.TaskGroups.find((each) => each.Name === alloc.TaskGroup)?.Tasks.map((each) => each.Name)
    ?? Object.keys(alloc.TaskStates ?? {});
  const scope = () => ({ namespace: alloc.Namespace, alloc_id: alloc.ID, task: page.query("task") || names[0] });
  return view(page, alloc.JobID, scope, (choose) => select("Task", scope().task, names, (task) => choose({ task })));
}

/** With those of the job's launches and terminated allocations. */
export function jobLogs(page, job) {
  const scope = () => ({ namespace: job.Namespace, group: page.query("group"), task: page.query("task") });
  return view(page, job.ID, scope, (choose) => {
    const { group, task } = scope();
    const groups = job.TaskGroups.map(({ Name }) => Name);
    const chosen = job.TaskGroups.filter(({ Name }) => !group || Name === group);
    const tasks = new Set(chosen.flatMap(({ Tasks }) => Tasks.map(({ Name }) => Name)));
    return [
      (groups.length > 1 || group)
        && select("Group", group, [["", "All groups"], ...groups], (name) => choose({ group: name, task: "" })),
      select("Task", task, [["", "All tasks"], ...tasks], (name) => choose({ task: name })),
    ];
  });
}

/** The beginning and the end of the chosen period, as dates; an open end is missing. */
function periodOf(page) {
  const name = page.query("period");
  const now = new Date();
  const midnight = (days) => new Date(now.getFullYear(), now.getMonth(), now.getDate() + days);
  const typed = (end) => (Date.parse(page.query(end)) ? new Date(page.query(end)) : null);
  if (Object.hasOwn(AGES_MS, name)) return { since: new Date(now - AGES_MS[name]) };
  if (name === "today") return { since: midnight(0) };
  if (name === "yesterday") return { since: midnight(-1), until: midnight(0) };
  return name === "other" ? { since: typed("since"), until: typed("until") } : {};
}

/** The answer to one search. */
class Result {
  lines = [];
  gaps = [];
  problem = "";
  isLoaded = false;
  /** Older lines match too. */
  isCut = false;

  constructor(period) {
    this.period = period;
  }

  take({ Lines, Gaps, SearchedLogs }) {
    this.lines.push(...Lines);
    this.gaps.push(...Gaps.filter((gap) => gap.Cause !== "line-limit"));
    this.isCut ||= this.lines.length > KEPT_LINES || Gaps.some((gap) => gap.Cause === "line-limit");
    this.lines = this.lines.slice(-KEPT_LINES);
    this.isLoaded ||= SearchedLogs !== null;
  }
}

/** `scope` gives the part of the query that says whose logs are meant, and `selects` the controls for it. */
function view(page, jobId, scope, selects) {
  const route = path`encamp/job/${jobId}/logs`;
  let result, searching, typing;
  let [isAtEnd, isDownloading, downloadProblem] = [true, false, ""];

  const query = ({ since, until }) => ({
    ...scope(), type: page.query("type"), text: page.query("search"), since: since?.toISOString(), until: until?.toISOString(),
  });

  function open() {
    const own = (searching = new AbortController());
    const { period } = result;
    let incoming;
    follow(route, { ...query(period), last: KEPT_LINES, follow: true }, AbortSignal.any([page.signal, own.signal]), {
      // a stream that is opened again begins anew, and the old lines stay until it has caught up
      opened: () => (incoming = new Result(period)),
      failed(error) {
        result.problem = error.message;
        if (error.status === 400) own.abort();
        page.draw();
      },
      take(frame) {
        incoming.take(frame);
        if (!incoming.isLoaded || own.signal.aborted) return;
        if (period.until) own.abort();
        result = incoming;
        page.draw();
      },
    });
  }

  function choose(values, delayMs = 0) {
    searching?.abort();
    clearTimeout(typing);
    page.setQuery(values);
    [result, isAtEnd] = [new Result(periodOf(page)), true];
    typing = setTimeout(open, delayMs);
    page.draw();
  }

  async function download() {
    [isDownloading, downloadProblem] = [true, ""];
    page.draw();
    try {
      const answer = await request(route, { ...query(result.period), plain: true }, { signal: page.signal });
      save(await answer.blob(), `${jobId}.log`);
    } catch (error) {
      downloadProblem = `The download has failed: ${error.message}`;
    }
    isDownloading = false;
    page.draw();
  }

  const toggle = (text, isOn, onclick) => h("button", { type: "button", "aria-pressed": String(isOn), onclick }, text);
  const end = (label, name) => h("label", label,
    h("input", { type: "datetime-local", value: page.query(name), onchange: ({ target }) => choose({ [name]: target.value }) }));
  const onscroll = ({ target }) => (isAtEnd = target.scrollHeight - target.scrollTop - target.clientHeight < 40);
  // a new element has no height until it is in the document
  const onpaint = (log) => queueMicrotask(() => isAtEnd && log.scrollTo({ top: log.scrollHeight }));

  result = new Result(periodOf(page));
  open();
  // on a phone, the menus fill the first screen
  let mustReveal = matchMedia("(width <= 800px)").matches;
  const reveal = (choice) => mustReveal && ((mustReveal = false), requestAnimationFrame(() => choice.scrollIntoView()));
  return () => {
    const [hasTimes, hasSources] = [page.query("times") !== "false", !scope().alloc_id];
    return card("", [
      h(".log-choice", { onpaint: reveal },
        searchBox("Search the logs", page.query("search"), (search) => choose({ search }, TYPING_MS)),
        select("Period", page.query("period"), PERIODS, (period) => choose({ period })),
        page.query("period") === "other" && [end("From", "since"), end("Until", "until")],
        selects(choose),
        h(".segments", ["", ...TYPES].map((type) => toggle(type || "Both", type === page.query("type"), () => choose({ type })))),
        toggle("Times", hasTimes, () => page.setQuery({ times: hasTimes ? "false" : "" }))),
      h(".log-state",
        h("span.muted", result.isLoaded && coverage(result)),
        h("button", { type: "button", disabled: isDownloading, onclick: download }, isDownloading ? "Downloading…" : "Download"),
        result.gaps.length > 0 && notice("warn", "This result is partial:", h("ul", result.gaps.map(lack))),
        [result.problem, downloadProblem].map((problem) => problem && notice("warn", sentence(problem)))),
      h(".code.log.searched", { class: !hasTimes && "untimed", role: "log", "aria-live": "off", tabindex: 0, "aria-label": "Log", onscroll, onpaint },
        result.lines.length ? result.lines.map((line) => described(line, hasSources)) : muted(absence(page, result))),
    ]);
  };
}

/** Which time the result covers. */
function coverage({ lines, period, isCut }) {
  const since = isCut ? date(lines[0].Time) : period.since;
  const span = `from ${since ? MOMENT.format(since) : "the oldest kept log"} until ${period.until ? MOMENT.format(period.until) : "now"}`;
  const count = plural(lines.length, "line");
  return isCut ? `Partial: the newest ${count}, ${span}. The download has all.` : `${count}, ${span}.`;
}

const lack = ({ Message, Before }) => h("li", Message, Before > 0 && ` from before ${MOMENT.format(date(Before))}`);

function absence(page, { isLoaded, gaps, problem, period }) {
  if (!isLoaded) return problem ? "" : "Loading…";
  if (gaps.length || problem) return "Nothing in the part that was searched.";
  if (page.query("search")) return "No line matches.";
  return `Nothing in ${page.query("type") || TYPES.join(" or ")} ${period.since || period.until ? "in this period" : "yet"}.`;
}

function described(line, hasSource) {
  if (line.element) return line.element;
  const time = date(line.Time);
  const day = time.toDateString() === new Date().toDateString() ? "" : `${DAY.format(time)} `;
  line.element = h("div", { class: line.Type },
    h("time", { title: time.toString() }, day + CLOCK.format(time)),
    h("span", hasSource && muted(`${short(line.AllocID)} ${line.Task}  `), coloured(`${line.Text}\n`)));
  return line.element;
}
