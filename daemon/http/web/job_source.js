// The text of a job, and whether it still describes the job.

import { optional, path } from "./api.js";
import { notice } from "./widgets.js";

/** The text that the job was submitted with, or else its JSON. `Warning` is the servers', if the job differs from it. */
export async function definition(page, job) {
  const query = { namespace: job.Namespace };
  const kept = await optional(page.get(path`job/${job.ID}/submission`, { ...query, version: job.Version }));
  if (!kept?.Source) return { Source: JSON.stringify(job, (_, value) => value ?? undefined, 2), Version: job.Version };
  const { Warning } = await page.get(path`encamp/job/${job.ID}/source-comparison`, query)
    .catch((error) => ({ Warning: `The job may differ from its source: ${error.message}` }));
  return { ...kept, Warning };
}

export const sourceWarning = (text) => text.Warning && notice("warn", text.Warning);
