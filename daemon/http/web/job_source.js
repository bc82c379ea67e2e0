// The text of a job, and whether it still describes the job.

import { optional, path } from "./api.js";
import { notice } from "./widgets.js";

/** The text that the job was submitted with, or else its JSON. `Warning` is the servers', if the job differs from it. */
export async function definition(page, job) {
  const query = { namespace: job.Namespace };
  const kept = await optional(page.get(path`job/${job.ID}/submission`, { ...query, version: job.Version }));
  if (!kept?.Source) return { Source: JSON.stringify(job, (_, value) => value ?? undefined, 2), Version: job.Version };
  const { Warning, Fields } = await page.get(path`encamp/job/${job.ID}/source-comparison`, query)
    .catch((error) => ({ Warning: `The job may differ from its source: ${error.message}` }));
  return { ...kept, Warning, Fields };
}

export const sourceWarning = (text) => text.Warning && notice("warn", text.Warning);

function changedNames(part) {
  const inner = [...part.Fields ?? [], ...part.Objects ?? [], ...part.TaskGroups ?? [], ...part.Tasks ?? []];
  return part.Type === "None" ? [] : [part.Name, ...inner.flatMap(changedNames)];
}

/** Whether a plan still changes what the servers have warned of. The user may have supplied those values since. */
export function undoesDifferences({ Warning, Fields }, planned) {
  return Boolean(Warning) && (!Fields?.length || changedNames(planned).some((name) => Fields.includes(name)));
}
