// The current alerts, their silences, and the notifiers.

import { ALERTS_MAX, noteAlerts } from "./alert_count.js";
import { optional, path, put } from "./api.js";
import { action } from "./dialog.js";
import { h } from "./dom.js";
import { number, plural, sentence } from "./format.js";
import { to } from "./page.js";
import { may } from "./rights.js";
import { ago, badge, card, field, heading, link, mono, muted, table, tags } from "./widgets.js";

const HOUR_NS = 3600e9;

/** A member of a team may silence alerts only within a namespace. */
const silencesAll = () => may("Alert.Silence");
const maySilence = (namespace) => silencesAll() || (Boolean(namespace) && may("Alert.SilenceInNamespace"));
const silenceRoute = () => (silencesAll() ? "alerts/silence" : "alerts/namespace-silence");

const silence = (page, text, pattern, namespace) => maySilence(namespace) && action(page, text, [], {
  title: "Silence alerts",
  verb: "Silence",
  body: [
    field("Pattern", h("input", { name: "pattern", value: pattern, required: true }), "The id of an alert, or a prefix up to a slash. * matches any text."),
    field("Hours", h("input", { name: "hours", type: "number", value: 1, min: 0.01, step: "any", required: true })),
    field("Comment", h("input", { name: "comment" })),
  ],
  work: async (form) => {
    await put(silenceRoute(), silencesAll() ? {} : { namespace }, { Pattern: form.pattern, Duration: Math.round(form.hours * HOUR_NS), Comment: form.comment });
    return `Silenced ${form.pattern}.`;
  },
});

const dismiss = (page, alert) => may("Alert.Dismiss") && action(page, "Dismiss", "Alert.Dismiss", {
  title: "Is this node gone for good?",
  work: () => put("alerts/dismiss", {}, { Node: alert.NodeID }).then(() => "The alert has ended."),
});

function summary(alert) {
  const url = alert.JobID ? to.job(alert.JobID, alert.Namespace) : alert.NodeID && to.node(alert.NodeID);
  const text = [url ? link(url, alert.Summary) : alert.Summary, alert.Details?.map((line) => h("div", muted(line)))];
  // the server lists an effect right after its cause
  return alert.Cause ? h(".effect", { title: `Follows from ${alert.Cause}` }, text) : text;
}

/** Critical alerts first, and silenced ones last. A cause keeps its effects below it, and ranks as the worst of them. */
function bySeverity(alerts) {
  const rank = (alert) => (alert.SilencedUntil ? 2 : alert.Critical ? 0 : 1);
  const groups = [...Map.groupBy(alerts, (alert) => alert.Cause || alert.ID).values()];
  const worst = (group) => Math.min(...group.map(rank));
  return groups.sort((a, b) => worst(a) - worst(b)).flat();
}

const alertTable = (page, rows) => table([
  { title: "Status", cell: (each) => (each.SilencedUntil ? badge("silenced") : each.Critical ? badge("failed", "critical") : badge("warning")) },
  { title: "Summary", class: "text", cell: summary },
  { title: "ID", class: "wide", cell: (each) => mono(each.ID) },
  { title: "Since", class: "wide", cell: (each) => (each.Since ? ago(each.Since) : "") },
  { title: "Action", cell: (each) => [!each.SilencedUntil && silence(page, "Silence", each.ID, each.Namespace), /^node\/.*\/down\//.test(each.ID) && dismiss(page, each)] },
], rows, "There are no alerts.");

const silenceTable = (page, rows) => table([
  { title: "Pattern", cell: (each) => mono(each.Pattern) },
  { title: "Only", class: "text", cell: (each) => [each.Namespace && `namespace ${each.Namespace}`, each.JobID && `job ${each.JobID}`, each.Node && `node ${each.Node}`].filter(Boolean).join(", ") },
  { title: "Ends", cell: (each) => ago(each.Until) },
  { title: "By", class: "wide", cell: (each) => each.Author },
  { title: "Comment", class: "wide text", cell: (each) => each.Comment },
  { title: "Action", cell: ({ Pattern, Namespace, JobID, Node }) => maySilence(Namespace) && action(page, "End", [], {
    title: `End the silence of ${Pattern}?`,
    work: () => put(silenceRoute(), Namespace ? { namespace: Namespace } : {}, { Pattern, JobID, Node, InNamespace: Boolean(Namespace) }).then(() => "The silence has ended."),
  }) },
], rows);

const notifierTable = (page, rows) => table([
  { title: "Name", cell: (each) => each.Name },
  { title: "Status", class: "text", cell: (each) => (each.Problem ? [badge("failing"), " ", sentence(each.Problem)] : badge("healthy", "ok")) },
  { title: "Events", class: "wide text", cell: (each) => tags(each.Events) },
  { title: "Namespaces", class: "wide text", cell: (each) => tags(each.Namespaces?.length ? each.Namespaces : ["all"]) },
  { title: "Queued", class: "wide", cell: (each) => number(each.Queued) },
  { title: "Last message", class: "wide", cell: (each) => (each.Delivered ? ago(each.Delivered) : "never") },
  { title: "Action", cell: ({ Name }) => may("Notifier.Test") && action(page, "Test", "Notifier.Test", {
    title: `Send a test message with ${Name}?`,
    work: () => put(path`notifier/${Name}/test`).then(() => "The test message was delivered."),
  }) },
], rows, ["Nobody is notified of alerts. ", mono("encamp help alerts"), " shows how to add a notifier."]);

export async function alerts(page) {
  page.title = "Alerts";
  let found, notifiers;
  await page.watch([], "", async () => {
    [found, notifiers] = await Promise.all([page.get("alerts", { namespace: "*", per_page: ALERTS_MAX }), optional(page.get("notifiers"))]);
    noteAlerts(found.Alerts ?? []);
  });
  return () => {
    const rows = bySeverity(found.Alerts ?? []);
    return [
      heading("Alerts", { actions: silence(page, "New silence", "") }),
      card((rows.length < ALERTS_MAX ? "" : "The first ") + plural(rows.length, "alert"), alertTable(page, rows)),
      found.Silences?.length > 0 && card("Silences", silenceTable(page, found.Silences)),
      notifiers && card("Notifiers", notifierTable(page, notifiers)),
    ];
  };
}
