// Deletes a job with its launches and its volumes, as `encamp job stop -purge -volumes` does.

import { get, path, remove, sleep } from "./api.js";
import { h } from "./dom.js";
import { plural } from "./format.js";
import { go, jobName, to } from "./page.js";
import { field } from "./widgets.js";

const STOP_MS = 600_000;
const POLL_MS = 500;

/** The ids of a job and of all that it has launched, the job first. */
async function family({ ID, Namespace }) {
  const ids = [ID];
  // the list is sorted, so a launch comes after its parent
  for (const stub of await get("jobs", { namespace: Namespace, prefix: `${ID}/` })) {
    if (ids.includes(stub.ParentID)) ids.push(stub.ID);
  }
  return ids;
}

async function awaitStop(id, namespace, { signal, report }) {
  for (const until = Date.now() + STOP_MS; Date.now() < until; await sleep(POLL_MS, signal)) {
    if (signal.aborted) throw new Error("The job was stopped, but nothing was deleted.");
    const allocs = await get(path`job/${id}/allocations`, { namespace });
    const live = allocs.filter((alloc) => ["pending", "running"].includes(alloc.ClientStatus));
    if (!live.length) return;
    report(`Waiting for ${plural(live.length, "allocation")} to stop…`);
  }
  throw new Error("Nothing was deleted, because the job still runs. Try again when it has stopped.");
}

async function deleteAll(job, volumeIds, dialog) {
  const namespace = job.Namespace;
  addEventListener("beforeunload", (event) => event.preventDefault(), { signal: dialog.signal });
  // first of all, so that it launches no more
  await remove(path`job/${job.ID}`, { namespace });
  const ids = await family(job);
  for (const id of ids.slice(1)) await remove(path`job/${id}`, { namespace });
  // after a purge, nothing would tell whether a task still writes to a volume
  for (const id of ids) await awaitStop(id, namespace, dialog);
  dialog.report("Deleting…");
  for (const id of ids.toReversed()) await remove(path`job/${id}`, { namespace, purge: true });
  const failures = [];
  const note = (error) => error.status === 404 || failures.push(error.message);
  for (const id of volumeIds) await remove(path`volume/host/${id}`, { namespace }).catch(note);
  if (failures.length) {
    throw new Error([`${jobName(job)} was deleted, but not all of its volumes.`, ...failures].join("\n"));
  }
}

export async function deletion(page, job) {
  const { Steps, HasResults, VolumeIDs } = await page.get(path`encamp/job/${job.ID}/purge-plan`, { namespace: job.Namespace });
  const name = jobName(job);
  return {
    title: `Delete ${name}${VolumeIDs.length ? " with its volumes" : ""}?`, danger: true,
    body: [
      h("p", "This cannot be undone. It will:"), h("ul", Steps.map((step) => h("li", step))),
      (HasResults || VolumeIDs.length > 0) && field(`Type ${name} to confirm`,
        h("input", { name: "typed", required: true, autocomplete: "off", autocapitalize: "off" })),
    ],
    async work({ typed = name }, dialog) {
      if (typed.trim() !== name) throw new Error(`Nothing was deleted, because you have not typed ${name}.`);
      await deleteAll(job, VolumeIDs, dialog);
      if (!page.signal.aborted) go(to.page("jobs"));
      return `${name} was deleted.`;
    },
  };
}
