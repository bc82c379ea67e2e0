// Charts of the usage history: of a job, an allocation, a node, a route, and the run that ended in a failure.

import { path } from "./api.js";
import { h } from "./dom.js";
import { bytes, date, megahertz, plural, sum } from "./format.js";
import { card, empty, muted, notice, select } from "./widgets.js";

const DAY = 86400;
const PERIODS = [[3600, "Last hour"], [21600, "Last 6 hours"], [DAY, "Last day"], [7 * DAY, "Last 7 days"], [30 * DAY, "Last 30 days"]];
const TICKS = [1, 2, 5, 15, 30, 60, 120, 300, 900, 1800, 3600, 7200, 10800, 21600, 43200, DAY, 2 * DAY, 7 * DAY];
const REFRESH_MS = 15_000;
const NAMES_MAX = 5;

/** `keys`: of a point, for the average, the peak, the reservation and the limit. `base`: of the round numbers on the axis. */
const CPU = { name: "CPU", keys: ["CPU", "CPUPeak", "CPUReserved", "CPULimit"], format: megahertz, base: 10 };
const MEMORY = { name: "Memory", keys: ["Memory", "MemoryPeak", "MemoryReserved", "MemoryLimit"], format: bytes, base: 2 };
const THROTTLED = { name: "Throttled", keys: ["ThrottledPercent", "ThrottledPeakPercent"], format: (value) => `${+value.toFixed(1)}%`, base: 10 };
const rate = (value) => `${+value.toPrecision(3)}/s`;
const OF_ROUTE = [
  { name: "Requests", keys: ["Requests", "Requests"], format: rate, base: 10, least: 0.04 },
  { name: "Errors", keys: ["Errors", "Errors"], format: rate, base: 10, least: 0.04 },
  { name: "Latency", keys: ["Latency", "Latency"], format: (value) => `${+value.toPrecision(3)} ms`, base: 10 },
];

const moment = (time) => new Date(time * 1000).toLocaleString();

/** Round local times with their labels. */
function ticks({ Since, Until }) {
  const step = TICKS.find((each) => each * 5 >= Until - Since) ?? TICKS.at(-1);
  const offset = new Date(Since * 1000).getTimezoneOffset() * 60;
  const found = [];
  for (let time = Math.ceil((Since - offset) / step) * step + offset; time < Until; time += step) {
    const at = new Date(time * 1000);
    const clock = at.toTimeString().slice(0, step < 60 ? 8 : 5);
    found.push([time, step >= DAY || clock === "00:00" ? at.toLocaleDateString("en-US", { month: "short", day: "numeric" }) : clock]);
  }
  return found;
}

function chart(usage, series, { name, keys, format, base, least = 4 }) {
  const [average, peak, reserved, limit] = keys;
  const points = series.Points;
  const most = (key) => Math.max(...points.map((each) => each[key]));
  const quarter = Math.max(...keys.map(most), least) / 4;
  const unit = [1, 2, 5, 10].map((each) => each * base ** Math.floor(Math.log(quarter) / Math.log(base))).find((each) => each >= quarter);
  const levels = Array.from({ length: Math.ceil((4 * quarter) / unit) + 1 }, (_, at) => at * unit);
  const x = (time) => (100 * (time - usage.Since)) / (usage.Until - usage.Since);
  const y = (value) => 100 - (100 * value) / levels.at(-1);
  const end = (point) => x(point.Time + usage.Step);
  const area = (key) => points.map((each) => `M${x(each.Time)},100V${y(each[key])}H${end(each)}V100Z`).join("");
  // a time without a measurement leaves a gap
  const line = (key) => points.filter((each) => key === average || each[key]).map((each, at, all) =>
    `${all[at - 1]?.Time === each.Time - usage.Step ? "V" : `M${x(each.Time)},`}${y(each[key])}H${end(each)}`).join("");

  const marks = (usage.Marks ?? []).filter((each) => ["", series.Group].includes(each.Group) && ["", series.Task].includes(each.Task));
  const weight = (point) => point.Seconds || 1;
  const last = points.at(-1);
  const legend = [
    ["average", `average ${format(sum(points.map((each) => each[average] * weight(each))) / sum(points.map(weight)))}`],
    ["peak", `peak ${format(most(peak))}`],
    last[reserved] && ["reserved", `reserved ${format(last[reserved])}`],
    last[limit] && ["limit", `${series.Task ? "limit" : "total"} ${format(last[limit])}`],
    ...[...new Set(marks.map((each) => each.Kind))].map((kind) => [kind, kind]),
  ].filter(Boolean);
  return h("figure.chart",
    h("b", name),
    h(".plot", { role: "img", "aria-label": `${name} from ${moment(usage.Since)} to ${moment(usage.Until)}` },
      levels.map((each) => h(".level", { style: `top:${y(each)}%` }, h("span", each ? format(each) : "0"))),
      ticks(usage).map(([time, text]) => h(".tick", { style: `left:${x(time)}%` }, h("span", text))),
      h("svg", { viewBox: "0 0 100 100", preserveAspectRatio: "none" },
        h("path.peak", { d: area(peak) }), h("path.limit", { d: line(limit) }), h("path.reserved", { d: line(reserved) }),
        h("path.average", { d: line(average) })),
      points.map((each) => h(".point", {
        style: `left:${x(each.Time)}%;right:${100 - end(each)}%`,
        title: `${moment(each.Time)}\naverage ${format(each[average])}, peak ${format(each[peak])}`,
      })),
      marks.map((each) => h(".event", { class: each.Kind, style: `left:${x(each.Time)}%`, title: `${moment(each.Time)}\n${each.Text}` }))),
    h("figcaption", legend.map(([kind, text]) => h("span", { class: kind }, text))));
}

/** What a response lacks, and why. */
function problems({ Missing, Truncated, error }) {
  const lines = [
    error && `The usage history cannot be read: ${error.message}`,
    ...(Missing ?? []).slice(0, NAMES_MAX).map((each) => `Data of node ${each.Name} is missing: ${each.Reason}.`),
    Missing?.length > NAMES_MAX && `Data of ${plural(Missing.length - NAMES_MAX, "more node")} is missing.`,
    Truncated && "The job has more tasks. The page of an allocation shows those of its group.",
  ].filter(Boolean);
  return lines.length > 0 && notice("warn", lines.map((each) => h("p", each)));
}

/** Follows the history at a route, and returns the function that describes its card. A slow node delays nothing else. */
function historyCard(page, route, query, draw) {
  let body = empty("Loading…");
  const period = () => page.query("period") || String(DAY);
  async function load() {
    const asked = period();
    const usage = await page.get(route, { ...query, period: asked }).catch((error) => ({ error }));
    if (asked !== period()) return;
    body = h(".history", problems(usage), draw(usage) ?? muted("No usage data in this period."));
  }
  page.every(REFRESH_MS, load);
  const choose = (value) => (page.setQuery({ period: value }), load().then(page.draw));
  return () => card("Usage history", body, select("Period", period(), PERIODS, choose));
}

export function usageCard(page, route, query) {
  const charts = (usage, series) => [
    series.Task && h("h3", `${series.Group}/${series.Task} `, !query.alloc && muted(plural(series.Allocations, "allocation"))),
    h(".charts", [CPU, MEMORY, series.Points.some((each) => each.ThrottledPercent >= 1) && THROTTLED].map((each) => each && chart(usage, series, each))),
  ];
  return historyCard(page, route, query, (usage) => usage.Series?.map((each) => charts(usage, each)));
}

export const requestsCard = (page, query) =>
  historyCard(page, "routes/usage", query, (usage) => usage.Points && h(".charts", OF_ROUTE.map((each) => chart(usage, usage, each))));

/** Resolves with the memory chart of the run that has failed, or with why it is missing; with null if no task has run. */
export async function memoryCurve(page, namespace, jobId, failure) {
  if (!failure.Task || failure.Cause === "start") return null;
  const run = { namespace, alloc: failure.AllocID, task: failure.Task, ended: Math.floor(date(failure.Last) / 1000) };
  const usage = await page.get(path`job/${jobId}/failure-usage`, run).catch((error) => ({ error }));
  return usage.Series ? chart(usage, usage.Series[0], MEMORY) : problems(usage) || muted("The node has no measurement of this run.");
}
