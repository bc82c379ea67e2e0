// The questions about a job's release: its rollback, and whether its images are current.

import { path, put } from "./api.js";
import { h } from "./dom.js";
import { date, sentence } from "./format.js";
import { fetchImages, revertTo, warningsOf } from "./job_actions.js";
import { go, jobName, to } from "./page.js";
import { ago, badge, diff, marked, mono, notice, table } from "./widgets.js";

const commitOf = (job) => job.Commit && [", commit ", mono(job.Commit.slice(0, 12))];

export async function rollback(page, job, { withData = false } = {}) {
  const namespace = job.Namespace;
  const plan = await page.get(path`encamp/job/${job.ID}/rollback-plan`, { namespace, with_data: withData });
  const version = plan.Job.Version;
  const wish = { JobVersion: version, EnforcePriorVersion: plan.CurrentVersion, PreserveCounts: true };
  const dataRoute = path`encamp/job/${job.ID}/revert-with-data`;
  const data = withData && (await page.get(dataRoute, { namespace, job_version: version, preserve_counts: true }));
  const origin = [ago(plan.SubmitTime), commitOf(plan.Job)];
  const kept = data ? " and the encrypted values" : ", the encrypted values and the data";
  return {
    title: `Roll ${jobName(job)} back to version ${version}?`, verb: "Roll back", isWide: true, danger: withData,
    body: [
      h("p", `It goes from version ${plan.CurrentVersion} back to version ${version} (`, origin, "). ",
        `The numbers of replicas${kept} stay, and no migration runs.`),
      diff(plan.Diff, { isBrief: true }),
      warningsOf(plan),
      data && [
        notice("warn", `The data in ${data.Restored.join(", ")} returns to snapshot ${data.Snapshot.ID}. `,
          `All writes since ${date(data.Snapshot.Time).toLocaleString()} are given up; `,
          "they stay as a superseded copy."),
        warningsOf(data),
      ],
    ],
    async work(_, dialog) {
      await fetchImages(job, version, dialog);
      if (!data) {
        await revertTo(job, wish);
        return `${jobName(job)} is going back to version ${version}.`;
      }
      await put(dataRoute, { namespace }, { ...wish, Snapshot: data.Snapshot.ID });
      go(to.volume(data.VolumeID, namespace));
      return `${jobName(job)} goes back to version ${version} when its data is restored.`;
    },
  };
}

const shortDigest = (digest) => digest.split(":").at(-1).slice(0, 12);

function details({ Problem, Status, Digest, NewestDigest }) {
  if (Problem) return sentence(Problem);
  return mono(Status === "moved" ? `${shortDigest(Digest)} → ${shortDigest(NewestDigest)}` : shortDigest(Digest));
}

export async function outdatedImages(page, job) {
  const { Images, Advice } = await page.get(path`encamp/job/${job.ID}/outdated`, { namespace: job.Namespace });
  return {
    title: `The images of ${jobName(job)} in their registries`, verb: null, isWide: true,
    body: [
      table([
        { title: "Image", class: "text", cell: (image) => mono(image.Image) },
        { title: "Status", cell: (image) => badge(image.Status === "current" ? "healthy" : "warning", image.Status) },
        { title: "Details", class: "text", cell: details },
      ], Images, "No image of this job comes from a registry."),
      Advice.map((text) => h("p", marked(text))),
    ],
  };
}
