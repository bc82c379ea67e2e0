// Dynamic host volumes: their snapshots, and their backups, restores and moves.

import { path, put } from "./api.js";
import { action } from "./dialog.js";
import { h } from "./dom.js";
import { bytes, date, number, plural, sentence, short } from "./format.js";
import { qualified, to } from "./page.js";
import { ago, badge, card, facts, field, heading, link, mono, muted, notice, table } from "./widgets.js";

const SHOWN_MAX = 1000;
const STEPS = {
  "copy": "copying the data",
  "sync": "copying the last changes",
  "restore": "restoring the snapshot into a new directory",
  "wait": "waiting until no migration, batch job or worker is in the way, and any other replicas are available",
  "stop": "stopping the tasks that use the volume",
  "check": "preparing the backup, once no migration runs",
  "backup": "storing a snapshot",
  "offline-backup": "storing a snapshot",
  "swap": "putting the restored files in place",
  "upload": "uploading the files while the tasks run",
  "paused-backup": "pausing the tasks, and storing a snapshot",
  "list": "listing the snapshots",
  "prune": "checking the repository, and removing old snapshots",
};

const stepOf = (volume) => volume.Operation?.Steps?.[0];
const nodeName = (summary) => summary.NodeName || short(summary.Volume.NodeID);
const taken = (snapshot) => date(snapshot.Time).toLocaleString();

export function lastBackup(summary) {
  if (summary.LastBackup) return ago(summary.LastBackup);
  return summary.Volume.Backup ? "never" : muted("not set up");
}

function state({ Volume, BackupProblem }) {
  return [
    badge(Volume.State), " ",
    stepOf(Volume) && badge("pending", `${Volume.Operation.Kind} in progress`), " ",
    BackupProblem && [badge("failed", "backup problem"), h("div", muted(sentence(BackupProblem)))],
  ];
}

const COLUMNS = [
  { title: "Namespace", class: "wide", cell: (each) => each.Volume.Namespace },
  { title: "Node", class: "wide", cell: (each) => link(to.node(each.Volume.NodeID), nodeName(each)) },
  { title: "Job", class: "wide", cell: (each) => each.Jobs?.map((id) => h("div", link(to.job(id, each.Volume.Namespace), id))) },
  { title: "Last backup", cell: lastBackup },
  { title: "Snapshots", class: "wide number", cell: (each) => number(each.Snapshots) },
];

export async function volumes(page) {
  page.title = "Volumes";
  let rows;
  await page.watch([], "", async () => {
    rows = (await page.get("volumes/summaries", { namespace: "*", per_page: SHOWN_MAX })).Summaries ?? [];
  });
  page.followProgress(() => rows.some((each) => stepOf(each.Volume)));
  return () => [
    heading("Volumes"),
    card((rows.length < SHOWN_MAX ? "" : "The first ") + plural(rows.length, "dynamic host volume"), table([
      { title: "Volume", cell: ({ Volume }) => link(to.volume(Volume.ID, Volume.Namespace), Volume.Name) },
      { title: "State", class: "text", cell: state },
      ...COLUMNS,
    ], rows, ["There are no dynamic host volumes. ", mono("encamp help volumes"), " shows how to create one."])),
  ];
}

async function change(volume, verb, body, message) {
  await put(path`volume/host/${volume.ID}/${verb}`, { namespace: volume.Namespace }, body);
  // the progress is at the top
  scrollTo(0, 0);
  return message;
}

const volumeName = (volume) => qualified(volume.Name, volume.Namespace);
const withCompanions = (volume) =>
  `${[volumeName(volume), ...volume.BackedUpWith].join(", ")} on node ${volume.NodeName}`;

const backUp = (page, volume) => action(page, "Back up", "HostVolume.Backup", {
  title: `Back up ${withCompanions(volume)}?`,
  body: h("p", "If a backup block has ", mono("stop_tasks"), ", the tasks pause."),
  work: () => change(volume, "backup", { WithCompanions: volume.BackedUpWith.length > 0 }, "The backup has begun."),
});

const restore = (page, volume, snapshot) => action(page, "Restore", "HostVolume.Restore", {
  title: `Replace the data of ${withCompanions(volume)}?`, danger: true,
  body: [
    h("p", `The data comes from the backup of ${taken(snapshot)} (snapshot ${snapshot.ID} of ${snapshot.source}).`),
    h("p", "The tasks that use the data restart. The replaced data stays on the node until you delete it."),
  ],
  work: () => change(volume, "restore", { Snapshot: snapshot.ID, WithCompanions: volume.BackedUpWith.length > 0 }, "The restore has begun."),
});

const move = (page, volume) => action(page, "Move", "HostVolume.Move", {
  title: `Move ${volumeName(volume)} from node ${volume.NodeName}?`,
  body: [
    h("p", "Its jobs and their other volumes move with it. The tasks stop while the last changes are copied."),
    field("New node", h("input", { name: "node" }), "A name or an id. Leave it empty for any suitable node."),
  ],
  work: (form) => change(volume, "move", { NodeID: form.node.trim() }, "The move has begun."),
});

function cancel(page, volume) {
  const kind = volume.Operation.Kind;
  return action(page, `Stop ${kind}`, "HostVolume.Cancel", {
    title: `Stop the ${kind} of ${volumeName(volume)}?`,
    body: h("p", "The jobs continue with the data that they had."),
    work: () => change(volume, "cancel", {}, `The ${kind} was cancelled.`),
  });
}

function actions(page, volume) {
  if (volume.CopyOf) return null;
  if (stepOf(volume)) return cancel(page, volume);
  return [volume.Backup && backUp(page, volume), move(page, volume)];
}

function amount({ DoneBytes, TotalBytes }) {
  if (!DoneBytes) return "";
  return DoneBytes <= TotalBytes ? ` (${bytes(DoneBytes)} of ${bytes(TotalBytes)})` : ` (${bytes(DoneBytes)})`;
}

function operation(volume) {
  const last = volume.Operation;
  if (!last) return null;
  const step = stepOf(volume);
  if (step) return notice("busy", `The ${last.Kind} is in progress: ${STEPS[step] ?? step}${amount(volume)}.`);
  if (last.Error) return notice("bad", `The ${last.Kind} failed `, ago(last.ModifyTime), `: ${last.Error}`);
  return notice(last.Warning ? "warn" : "good", `The ${last.Kind} finished `, ago(last.ModifyTime), ". ", sentence(last.Warning));
}

function backupProblem(volume, summary) {
  const problem = volume.BackupProblem || summary.BackupProblem;
  const isShown = [volume.Operation?.Error, volume.Operation?.Warning].includes(problem);
  return problem && !isShown && notice("bad", `Backup problem: ${problem}`);
}

/** Its own snapshots, the newest first, and then those of other volumes of its name, such as a deleted one. */
function snapshotsOf(volume, repositories) {
  const named = repositories.filter((each) => each.VolumeName === volume.Name);
  const rows = named.flatMap((repository) => {
    const details = new Map(repository.Details?.map((each) => [each.ID, each]));
    const isOwn = repository.VolumeID === volume.ID;
    const source = isOwn ? "this volume" : `volume ${short(repository.VolumeID)}`;
    return Object.entries(repository.Snapshots ?? {}).map(([ID, Time]) => ({ ...details.get(ID), ID, Time, isOwn, source }));
  });
  return rows.sort((a, b) => b.isOwn - a.isOwn || b.Time - a.Time);
}

const snapshotTable = (page, volume, { Repositories, Writer }) => table([
  { title: "Snapshot", class: "wide", cell: (each) => mono(each.ID) },
  { title: "Time", class: "text", cell: taken },
  { title: "Size", class: "number", cell: (each) => each.SizeBytes != null && bytes(each.SizeBytes) },
  { title: "Files", class: "wide number", cell: (each) => each.Files != null && number(each.Files) },
  { title: "Cluster", class: "wide", cell: (each) => (Writer && each.Cluster === Writer.ID ? "this one" : each.Cluster) },
  { title: "Source", class: "wide", cell: (each) => each.source },
  { title: "Action", cell: (each) => !stepOf(volume) && restore(page, volume, each) },
], snapshotsOf(volume, Repositories ?? []), ["There are no snapshots. See ", mono("encamp help backups"), "."]);

export async function volume(page, scoped) {
  const [id, namespace] = page.scoped(scoped);
  let volume, summary, backups;
  await page.askRights(namespace);
  await page.watch([], "", async () => {
    const found = await page.get(path`volume/host/${id}`, { namespace });
    const [{ Summaries }, repositories] = await Promise.all([
      page.get("volumes/summaries", { namespace, prefix: found.ID }),
      page.get("backup/repositories", { namespace, prefix: found.Name }),
    ]);
    summary = Summaries?.[0] ?? { Volume: found };
    volume = { ...found, NodeName: nodeName(summary) };
    backups = repositories;
  });
  page.title = volume.Name;
  page.followProgress(() => stepOf(volume));
  return () => [
    heading(volume.Name, {
      crumbs: [link(to.page("volumes"), "Volumes")], status: badge(volume.State), note: sentence(volume.StateDescription), actions: actions(page, volume),
    }),
    facts([
      ["ID", mono(short(volume.ID))], ...COLUMNS.map((each) => [each.title, each.cell(summary)]),
      ["Backup target", volume.Backup?.Target], ["Backed up with", volume.BackedUpWith.join(", ")], ["Copy of", volume.CopyOf],
    ]),
    operation(volume),
    backupProblem(volume, summary),
    card("Snapshots", snapshotTable(page, volume, backups)),
  ];
}
