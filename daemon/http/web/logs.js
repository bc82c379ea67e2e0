// The output of a task: stdout and stderr in the order of time.

import { follow, path } from "./api.js";
import { h } from "./dom.js";
import { date } from "./format.js";
import { card, muted, notice, searchBox, select } from "./widgets.js";

const TAIL_BYTES = 100_000;
const KEPT_LINES = 2000;
const LINE_CHARACTERS = 20_000;
const TYPES = ["stdout", "stderr"];
/** Colours and cursor movements of terminals. */
const ESCAPES = /\x1b\[[0-9;?]*[A-Za-z]/g;
const CLOCK = new Intl.DateTimeFormat("en-GB", { hour: "2-digit", minute: "2-digit", second: "2-digit", fractionalSecondDigits: 3 });

/** The lines of one stream. Each has the time of its first byte; nodes of older versions tell none. */
class Output {
  lines = [];
  #decoder = new TextDecoder();
  #isOpen = false;

  constructor(type) {
    this.type = type;
  }

  take({ Data, Times = [[0, 0]] }) {
    const data = Uint8Array.from(atob(Data), (each) => each.charCodeAt(0));
    Times.forEach(([begin, time], at) => {
      const text = this.#decoder.decode(data.subarray(begin, Times[at + 1]?.[0]), { stream: true });
      for (const part of text.match(/[^\n]*\n|[^\n]+/g) ?? []) {
        const line = this.#isOpen && this.lines.at(-1).text.length < LINE_CHARACTERS ? this.lines.pop() : { time, text: "" };
        this.lines.push({ type: this.type, time: line.time, text: line.text + part });
        this.#isOpen = !part.endsWith("\n");
      }
    });
    this.lines = this.lines.slice(-KEPT_LINES);
  }
}

const described = (line) => (line.element ??= h("div", { class: line.type },
  line.time > 0 && h("time", { title: date(line.time).toString() }, CLOCK.format(date(line.time))),
  h("span", line.text.replace(ESCAPES, ""))));

export function logs(page, current) {
  const alloc = current();
  const names = alloc.Job?.TaskGroups.find((each) => each.Name === alloc.TaskGroup)?.Tasks.map((each) => each.Name)
    ?? Object.keys(alloc.TaskStates ?? {});
  const task = () => page.query("task") || names[0];
  const types = () => (TYPES.includes(page.query("type")) ? [page.query("type")] : TYPES);
  let outputs, isAtEnd, problem, following;

  function open() {
    following?.abort();
    following = new AbortController();
    [outputs, problem, isAtEnd] = [{}, "", true];
    for (const type of types()) {
      const query = { task: task(), type, follow: true, timed: true, origin: "end", offset: TAIL_BYTES };
      let output;
      follow(path`client/fs/logs/${alloc.ID}`, query, AbortSignal.any([page.signal, following.signal]), {
        // a stream that is opened again begins with the same tail
        opened: () => ([output, problem] = [new Output(type), ""]),
        failed: (error) => ((problem = error.message), page.draw()),
        take(frame) {
          if (!frame.Data) return;
          (outputs[type] = output).take(frame);
          page.draw();
        },
      });
    }
  }

  const choose = (name) => (value) => (page.setQuery({ [name]: value }), open());
  const toggle = (text, isOn, onclick) => h("button", { type: "button", "aria-pressed": String(isOn), onclick }, text);
  const onscroll = ({ target }) => (isAtEnd = target.scrollHeight - target.scrollTop - target.clientHeight < 40);
  // a new element has no height until it is in the document
  const onpaint = (log) => queueMicrotask(() => isAtEnd && log.scrollTo({ top: log.scrollHeight }));
  open();
  return () => {
    const [wanted, hasTimes] = [page.query("search").toLowerCase(), page.query("times") !== "false"];
    const lines = Object.values(outputs).flatMap((each) => each.lines).sort((a, b) => a.time - b.time);
    const shown = lines.filter((line) => line.text.toLowerCase().includes(wanted)).slice(-KEPT_LINES);
    const nothing = !problem && muted(lines.length ? "No line matches." : `Nothing in ${types().join(" or ")} yet.`);
    return card("", [
      h("header",
        h(".actions", select("Task", task(), names, choose("task")),
          h(".segments", ["", ...TYPES].map((each) => toggle(each || "Both", each === page.query("type"), () => choose("type")(each)))),
          toggle("Times", hasTimes, () => page.setQuery({ times: hasTimes ? "false" : "" }))),
        searchBox("Filter lines", page.query("search"), (search) => page.setQuery({ search }))),
      problem && h(".padded", notice("warn", problem)),
      h(".code.log", { class: !hasTimes && "untimed", role: "log", "aria-live": "off", tabindex: 0, "aria-label": "Log", onscroll, onpaint },
        shown.length ? shown.map(described) : nothing),
    ]);
  };
}
