// The instances of a service.

import { path } from "./api.js";
import { plural, short } from "./format.js";
import { to } from "./page.js";
import { badge, card, heading, link, mono, table, tags } from "./widgets.js";

const SHOWN_MAX = 200;

export function instances(found) {
  return table([
    { title: "Address", cell: (each) => mono(each.Address.includes(":") ? `[${each.Address}]:${each.Port}` : `${each.Address}:${each.Port}`) },
    { title: "Status", cell: (each) => badge(each.Status || "unchecked") },
    { title: "Service", class: "wide", cell: (each) => link(to.service(each.ServiceName, each.Namespace), each.ServiceName) },
    { title: "Allocation", cell: (each) => link(to.alloc(each.AllocID), mono(short(each.AllocID))) },
    { title: "Job", class: "wide", cell: (each) => link(to.job(each.JobID, each.Namespace), each.JobID) },
    { title: "Node", class: "wide", cell: (each) => link(to.node(each.NodeID), mono(short(each.NodeID))) },
    { title: "Tags", class: "wide text", cell: (each) => tags(each.Tags ?? []) },
  ], found.slice(0, SHOWN_MAX), "No instance is registered.");
}

export async function service(page, scoped) {
  const [name, namespace] = page.scoped(scoped);
  page.title = name;
  let found;
  await page.watch(["Service"], namespace, async () => {
    found = (await page.get(path`service/${name}`, { namespace, all: true, per_page: SHOWN_MAX })) ?? [];
  });
  return () => [
    heading(name, { crumbs: [link(to.page("services"), "Services"), link(to.page("services", { namespace }), namespace)] }),
    card((found.length < SHOWN_MAX ? "" : "The first ") + plural(found.length, "instance"), instances(found)),
  ];
}
