// A shell in a task. It starts only on request, so that no link can run a command.

import { path } from "./api.js";
import { h } from "./dom.js";
import { go, to } from "./page.js";
import { terminal } from "./terminal_view.js";
import { button, card, empty, muted, notice, select } from "./widgets.js";

const COMMAND = ["/bin/sh", "-c", "export TERM=xterm-256color; command -v bash >/dev/null && exec bash; exec /bin/sh"];

/** The allocation for which the user has pressed a button in the previous view. */
let requested;

export function goToShell(allocId, task) {
  requested = allocId;
  go(to.alloc(allocId, "shell", { task }));
}

export function shell(page, current) {
  const group = current().Job?.TaskGroups.find((candidate) => candidate.Name === current().TaskGroup);
  const spec = (name) => group?.Tasks.find((task) => task.Name === name);
  const running = () => Object.keys(current().TaskStates ?? {}).filter((name) => current().TaskStates[name].State === "running");
  const allowed = () => running().filter((name) => page.mayExec(spec(name)));
  const task = () => page.query("task") || allowed()[0];
  let shown, isOpen, ended;

  async function open() {
    const query = { task: task(), tty: true, command: JSON.stringify(COMMAND), namespace: current().Namespace };
    [shown, isOpen, ended] = [terminal(page), true, ""];
    page.draw();
    const { exitCode, reason } = await shown.run(path`client/allocation/${current().ID}/exec`, () => query);
    [isOpen, ended] = [false, exitCode == null ? reason : `The shell has exited with code ${exitCode}.`];
    page.draw();
  }

  if (requested === current().ID) open();
  requested = null;
  const hint = () => {
    if (!running().length) return "No task is running.";
    return allowed().length ? "The task needs /bin/sh." : "Your token may not open a shell here.";
  };
  const isCutOff = () => isOpen && ["lost", "unknown"].includes(current().ClientStatus);
  return () => card("", [
    isCutOff() && h(".padded", notice("bad", "The node of this shell does not respond, so nothing that you type arrives.")),
    h("header", h(".actions", isOpen
      ? [button("Close shell", shown.close), muted(`Task ${task()}. Shift+Tab leaves the terminal.`)]
      : allowed().length > 0 && [
        select("Task", task(), allowed(), (name) => page.setQuery({ task: name })),
        button("Open shell", open, { kind: "primary" }),
      ])),
    ended && h(".padded", notice("warn", ended)),
    shown ? shown.draw() : empty(hint()),
  ]);
}
