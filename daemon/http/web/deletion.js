// Deletes a job with its launches, values and volumes, as `encamp job stop -purge -volumes` does.

import { get, path, put, sleep } from "./api.js";
import { h } from "./dom.js";
import { go, jobName, to } from "./page.js";
import { field } from "./widgets.js";

const POLL_MS = 500;

/** The servers finish the purge, also if the dialog is closed. */
async function follow({ ID, Namespace: namespace }, { signal, report }) {
  for (; !signal.aborted; await sleep(POLL_MS, signal)) {
    const { WaitsFor, Failures } = await get(path`encamp/job/${ID}/purge`, { namespace });
    if (!WaitsFor && Failures?.length) throw new Error(Failures.join("\n"));
    if (!WaitsFor) return true;
    report(`Waiting for ${WaitsFor}…`);
  }
  return false;
}

export async function deletion(page, job) {
  const namespace = job.Namespace;
  const { PlanID, Steps, HasResults, Values, VolumeIDs } = await page.get(path`encamp/job/${job.ID}/purge-plan`, { namespace });
  const name = jobName(job);
  return {
    title: `Delete ${name}${VolumeIDs.length ? " with its volumes" : ""}?`, danger: true,
    body: [
      h("p", "This cannot be undone. It will:"), h("ul", Steps.map((step) => h("li", step))),
      (HasResults || Values.length > 0 || VolumeIDs.length > 0) && field(`Type ${name} to confirm`,
        h("input", { name: "typed", required: true, autocomplete: "off", autocapitalize: "off" })),
    ],
    async work({ typed = name }, dialog) {
      if (typed.trim() !== name) throw new Error(`Nothing was deleted, because you have not typed ${name}.`);
      await put(path`encamp/job/${job.ID}/purge`, { namespace }, { PlanID });
      if (!(await follow(job, dialog))) return `${name} is being deleted.`;
      if (!page.signal.aborted) go(to.page("jobs"));
      return `${name} was deleted.`;
    },
  };
}
