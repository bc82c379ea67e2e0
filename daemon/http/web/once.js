// A command in a new instance of a group, as with `encamp once`. It starts only on request, like a shell.

import { get, path, put, request, sleep } from "./api.js";
import { toast } from "./dialog.js";
import { h } from "./dom.js";
import { sentence } from "./format.js";
import { terminal } from "./terminal_view.js";
import { button, card, empty, marked, notice, select } from "./widgets.js";

const PLACEMENT_MS = 30_000;
const POLL_MS = 250;
const HINT = "It gets the service's image, environment and network. Quotes group words; for pipes, use sh -c.";

const notMounted = (names) => `The run does not get ${names.join(", ")}, where exactly one instance writes.`;

/** The allocation of a run. Throws if no node takes it. */
async function placement(run, namespace, signal) {
  const read = (route) => get(route, { namespace }, { signal });
  for (const until = Date.now() + PLACEMENT_MS; Date.now() < until; await sleep(POLL_MS, signal)) {
    const [alloc] = await read(path`job/${run.JobID}/allocations`);
    if (alloc) return alloc;
    if ((await read(path`evaluation/${run.EvalID}`)).FailedTGAllocs) {
      const { Groups } = await read(path`job/${run.JobID}/why`);
      const reasons = (Groups ?? []).flatMap((group) => group.Lines ?? []);
      throw new Error(["Nothing was run, because no node can take the run now.", ...reasons].join("\n"));
    }
  }
  throw new Error(`Nothing was run, because the scheduler has not placed the run within ${PLACEMENT_MS / 1000} s.`);
}

/** If this fails, the servers still end a run that has no client. */
function withdraw(run, namespace) {
  const failed = (error) => error.status === 404 || toast(`The run was not withdrawn: ${error.message}`);
  request(path`encamp/job/${run.JobID}/once`, { namespace }, { method: "DELETE" }).catch(failed);
}

export function once(page, current) {
  const { ID: id, Namespace: namespace } = current();
  const choices = () => current().TaskGroups.flatMap((group) => {
    const main = group.Tasks.filter((task) => !task.Lifecycle);
    const label = (task) => (main.length > 1 ? `${group.Name}, task ${task.Name}` : group.Name);
    const allowed = main.filter((task) => page.mayExec(task));
    return allowed.map((task) => ({ Group: group.Name, Task: task.Name, label: label(task) }));
  });
  let chosen = choices().find((choice) => choice.Group === page.query("group")) ?? choices()[0];
  let shown, stopping, status, leftOut;

  function say(kind, text) {
    status = notice(kind, marked(sentence(text)));
    page.draw();
  }

  async function attach(run, signal) {
    const alloc = await placement(run, namespace, signal);
    signal.throwIfAborted();
    signal.addEventListener("abort", shown.close);
    say("busy", `Running on node ${alloc.NodeName}. Leaving this page ends the run.`);
    const query = (screen) => ({ namespace, task: run.Task, rows: screen.height, columns: screen.width });
    const { exitCode, reason } = await shown.run(path`encamp/allocation/${alloc.ID}/attach`, query);
    if (exitCode == null) throw new Error(`The result is unknown, because the connection has ended: ${reason}`);
    say(exitCode ? "bad" : "good", `The command has exited with code ${exitCode}.`);
  }

  async function onsubmit(event) {
    event.preventDefault();
    const line = new FormData(event.target).get("command");
    const wish = { Group: chosen.Group, Task: chosen.Task, CommandLine: line, Tty: true };
    [shown, stopping, leftOut] = [null, new AbortController(), null];
    const signal = AbortSignal.any([page.signal, stopping.signal]);
    say("busy", "Starting…");
    let run;
    try {
      run = await put(path`encamp/job/${id}/once`, { namespace }, wish);
      [shown, leftOut] = [terminal(page), run.ExclusiveData];
      await attach(run, signal);
    } catch (error) {
      if (run) withdraw(run, namespace);
      if (signal.aborted) say("warn", "The run was ended.");
      else say("bad", error.message);
    }
    stopping = null;
  }

  const choose = (label) => (chosen = choices().find((choice) => choice.label === label));
  const form = () => h("form.padded", { onsubmit },
    select("Service", chosen.label, choices().map((choice) => choice.label), choose),
    h("input.mono", {
      name: "command", "aria-label": "Command", placeholder: "The service's own command",
      autocapitalize: "off", spellcheck: "false",
    }),
    h("button.primary", { disabled: !!stopping }, "Run"),
    stopping && button("End the run", () => stopping.abort(), { kind: "danger" }));
  return () => card("Run a command in a new instance", page.may("Job.RunOnce") && chosen ? [
    form(),
    status ? h(".note.stack", status, leftOut && notice("warn", notMounted(leftOut))) : empty(HINT),
    shown?.draw(),
  ] : empty("Your token may not run commands here."));
}
