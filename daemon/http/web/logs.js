// The output of a task, or of all tasks of a job: stdout and stderr in the order of time.

import { follow, path, request } from "./api.js";
import { h } from "./dom.js";
import { date, short } from "./format.js";
import { card, muted, notice, searchBox, select } from "./widgets.js";

const TAIL_BYTES = 100_000;
const KEPT_LINES = 2000;
const LINE_CHARACTERS = 20_000;
/** Browsers allow only six connections, so the outputs of a job are polled. */
const [JOB_TASKS, JOB_TAIL_BYTES, JOB_POLL_MS] = [12, 20_000, 3000];
const TYPES = ["stdout", "stderr"];
/** Colours and cursor movements of terminals. */
const ESCAPES = /\x1b\[[0-9;?]*[A-Za-z]/g;
const CLOCK = new Intl.DateTimeFormat("en-GB", { hour: "2-digit", minute: "2-digit", second: "2-digit", fractionalSecondDigits: 3 });

/** The lines of one stream. Each has the time of its first byte; nodes of older versions tell none. */
class Output {
  lines = [];
  #decoder = new TextDecoder();
  #isOpen = false;

  constructor(type, source) {
    Object.assign(this, { type, source });
  }

  take({ Data, Times = [[0, 0]] }) {
    const data = Uint8Array.from(atob(Data), (each) => each.charCodeAt(0));
    Times.forEach(([begin, time], at) => {
      const text = this.#decoder.decode(data.subarray(begin, Times[at + 1]?.[0]), { stream: true });
      for (const part of text.match(/[^\n]*\n|[^\n]+/g) ?? []) {
        const line = this.#isOpen && this.lines.at(-1).text.length < LINE_CHARACTERS ? this.lines.pop() : { time, text: "" };
        this.lines.push({ type: this.type, source: this.source, time: line.time, text: line.text + part });
        this.#isOpen = !part.endsWith("\n");
      }
    });
    this.lines = this.lines.slice(-KEPT_LINES);
  }
}

const described = (line) => (line.element ??= h("div", { class: line.type },
  line.time > 0 && h("time", { title: date(line.time).toString() }, CLOCK.format(date(line.time))),
  h("span", line.source && muted(`${line.source}  `), line.text.replace(ESCAPES, ""))));

const typesOf = (page) => (TYPES.includes(page.query("type")) ? [page.query("type")] : TYPES);

export function logs(page, current) {
  const alloc = current();
  const names = alloc.Job?.TaskGroups.find((each) => each.Name === alloc.TaskGroup)?.Tasks.map((each) => each.Name)
    ?? Object.keys(alloc.TaskStates ?? {});
  const task = () => page.query("task") || names[0];
  const state = {};
  let following;

  function open() {
    following?.abort();
    following = new AbortController();
    Object.assign(state, { outputs: {}, problem: "" });
    for (const type of typesOf(page)) {
      const query = { task: task(), type, follow: true, timed: true, origin: "end", offset: TAIL_BYTES };
      let output;
      follow(path`client/fs/logs/${alloc.ID}`, query, AbortSignal.any([page.signal, following.signal]), {
        // a stream that is opened again begins with the same tail
        opened: () => ([output, state.problem] = [new Output(type), ""]),
        failed: (error) => ((state.problem = error.message), page.draw()),
        take(frame) {
          if (!frame.Data) return;
          (state.outputs[type] = output).take(frame);
          page.draw();
        },
      });
    }
  }

  open();
  return view(page, state, names, open);
}

/** The running allocations come first, then the newest. Of a job that `launches` others, those of its newest launch. */
export function jobLogs(page, job, launches) {
  const [state, namespace] = [{ outputs: {}, problem: "" }, job.Namespace];

  async function read(alloc, task, type) {
    const [key, isOver] = [`${alloc.ID} ${task} ${type}`, alloc.TaskStates[task].State === "dead"];
    if (isOver && state.outputs[key]?.isOver) return [key, state.outputs[key]];
    const query = { namespace, task, type, timed: true, origin: "end", offset: JOB_TAIL_BYTES };
    const text = await (await request(path`client/fs/logs/${alloc.ID}`, query, { signal: page.signal })).text();
    const output = Object.assign(new Output(type, `${short(alloc.ID)} ${task}`), { isOver });
    text.split("\n").filter(Boolean).map((each) => JSON.parse(each)).forEach((frame) => frame.Data && output.take(frame));
    return [key, output];
  }

  async function load() {
    const [shown] = launches ? await page.get("jobs", { namespace, prefix: `${job.ID}/`, per_page: 1, reverse: true }) : [job];
    const allocs = shown ? await page.get(path`job/${shown.ID}/allocations`, { namespace }) : [];
    allocs.sort((a, b) => (b.ClientStatus === "running") - (a.ClientStatus === "running") || b.CreateIndex - a.CreateIndex);
    const isWanted = ([name, task]) => date(task.StartedAt) > 0 && (page.query("task") || name) === name;
    const tasks = allocs.flatMap((alloc) => Object.entries(alloc.TaskStates ?? {}).filter(isWanted).map(([name]) => [alloc, name]));
    const results = await Promise.allSettled(tasks.slice(0, JOB_TASKS).flatMap((each) => typesOf(page).map((type) => read(...each, type))));
    state.outputs = Object.fromEntries(results.map((each) => each.value).filter(Boolean));
    state.problem = results.find((each) => each.reason)?.reason.message
      ?? (allocs.length ? null : "There are no allocations. The Failures tab keeps the last output of those that were deleted.")
      ?? (tasks.length > JOB_TASKS && `Showing ${JOB_TASKS} of ${tasks.length} tasks. \`encamp job logs\` shows all.`);
  }

  page.every(JOB_POLL_MS, load);
  const names = new Set(job.TaskGroups.flatMap((group) => group.Tasks.map((task) => task.Name)));
  return view(page, state, [["", "All tasks"], ...names], () => load().then(() => page.draw(), () => {}));
}

/** `open` fills `state` again, after the user has chosen another task or type. */
function view(page, state, names, open) {
  let isAtEnd = true;
  const choose = (name) => (value) => (page.setQuery({ [name]: value }), (isAtEnd = true), open());
  const toggle = (text, isOn, onclick) => h("button", { type: "button", "aria-pressed": String(isOn), onclick }, text);
  const onscroll = ({ target }) => (isAtEnd = target.scrollHeight - target.scrollTop - target.clientHeight < 40);
  // a new element has no height until it is in the document
  const onpaint = (log) => queueMicrotask(() => isAtEnd && log.scrollTo({ top: log.scrollHeight }));
  return () => {
    const { outputs, problem } = state;
    const [wanted, hasTimes] = [page.query("search").toLowerCase(), page.query("times") !== "false"];
    const lines = Object.values(outputs).flatMap((each) => each.lines).sort((a, b) => a.time - b.time);
    const shown = lines.filter((line) => line.text.toLowerCase().includes(wanted)).slice(-KEPT_LINES);
    const nothing = !problem && muted(lines.length ? "No line matches." : `Nothing in ${typesOf(page).join(" or ")} yet.`);
    return card("", [
      h("header",
        h(".actions", select("Task", page.query("task") || [names[0]].flat()[0], names, choose("task")),
          h(".segments", ["", ...TYPES].map((each) => toggle(each || "Both", each === page.query("type"), () => choose("type")(each)))),
          toggle("Times", hasTimes, () => page.setQuery({ times: hasTimes ? "false" : "" }))),
        searchBox("Filter lines", page.query("search"), (search) => page.setQuery({ search }))),
      problem && h(".padded", notice("warn", problem)),
      h(".code.log", { class: !hasTimes && "untimed", role: "log", "aria-live": "off", tabindex: 0, "aria-label": "Log", onscroll, onpaint },
        shown.length ? shown.map(described) : nothing),
    ]);
  };
}
