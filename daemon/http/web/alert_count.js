// The number of alerts that are not silenced, which every page shows.

import { get, sleep, visible } from "./api.js";
import { badge } from "./widgets.js";

export const ALERTS_MAX = 500;
const POLL_MS = 10_000;

/** `isPartial`: there are more than were read. */
export const alertCount = { open: 0, critical: 0, isPartial: false };

export function noteAlerts(alerts) {
  const open = alerts.filter((alert) => !alert.SilencedUntil);
  const critical = open.filter((alert) => alert.Critical).length;
  Object.assign(alertCount, { open: open.length, critical, isPartial: alerts.length >= ALERTS_MAX });
}

export const countText = () => `${alertCount.open}${alertCount.isPartial ? "+" : ""}`;
export const countBadge = () => alertCount.open > 0 && badge(alertCount.critical ? "failed" : "warning", countText());

/** For as long as the tab is open. After an error the last count stays; the page itself says that it is out of date. */
export async function countAlerts(draw) {
  const forever = new AbortController().signal;
  for (;;) {
    await get("alerts", { namespace: "*", per_page: ALERTS_MAX }).then((answer) => noteAlerts(answer.Alerts ?? []), () => {});
    draw();
    await sleep(POLL_MS);
    await visible(forever);
  }
}
