// The findings of `encamp cluster status`, and the private network.

import { h } from "./dom.js";
import { number, sentence } from "./format.js";
import { to } from "./page.js";
import { ago, badge, button, card, empty, facts, heading, link, marked, mono, muted, notice, table } from "./widgets.js";

/** The levels of findings, the worst first, with the status whose colour each has. */
const LEVELS = new Map([["critical", "failed"], ["warning", "warning"], ["note", "stopped"], ["ok", "healthy"]]);
const PAIR_STATES = { connected: "healthy", broken: "failed" };
const levelBadge = (level) => badge(LEVELS.get(level), level);

const advice = (lines) => lines.filter(Boolean).map((line) => h("div", muted(marked(line))));

/** Both pages ask every node, which may take long. So they draw at once, and ask again only on request. */
function examination(page, route) {
  const state = { isBusy: false };
  async function examine() {
    Object.assign(state, { isBusy: true, problem: "" });
    page.draw();
    try {
      Object.assign(state, { result: await page.get(route), time: new Date().toISOString() });
    } catch (error) {
      state.problem = error.message;
    }
    state.isBusy = false;
    page.draw();
  }
  examine();
  return (status, draw) => [
    heading(page.title, {
      status: state.result && status(state.result),
      note: state.time && ["Checked ", ago(state.time)],
      actions: button(state.isBusy ? "Checking…" : "Check again", examine, { refusal: state.isBusy && "A check is running" }),
    }),
    state.problem && notice("bad", sentence(state.problem)),
    state.result ? draw(state.result) : !state.problem && empty("Asking the machines…"),
  ];
}

export function clusterStatus(page) {
  page.title = "Cluster status";
  const show = examination(page, "encamp/cluster/status");
  const rank = (finding) => [...LEVELS.keys()].indexOf(finding.Level);
  const columns = [
    { title: "Status", cell: (finding) => levelBadge(finding.Level) },
    { title: "Check", class: "wide", cell: (finding) => finding.Check },
    { title: "Finding", class: "text", cell: (finding) => [marked(finding.Text), advice(finding.Advice.split("\n"))] },
  ];
  return () => show(({ Level }) => levelBadge(Level), ({ Findings }) => card("", table(columns, Findings.toSorted((a, b) => rank(a) - rank(b)))));
}

const yesOrNo = (value) => (value ? "yes" : muted("no"));
const ifConnected = (cell) => (pair) => (pair.State === "connected" ? cell(pair) : "");

const PAIR_COLUMNS = [
  { title: "Pair", class: "text", cell: (pair) => [`${pair.Node} – ${pair.Peer}`, advice(pair.Remedies ?? [])] },
  { title: "State", cell: (pair) => badge(PAIR_STATES[pair.State] ?? "warning", pair.State) },
  { title: "Delay", class: "number", cell: ifConnected((pair) => `${(pair.Delay / 1e6).toFixed(1)} ms`) },
  { title: "MTU", class: "number wide", cell: ifConnected((pair) => pair.MTU || "") },
  { title: "In use", class: "wide", cell: (pair) => yesOrNo(pair.CarriesWork) },
];

function membership(node) {
  if (node.IsDown) return badge("down");
  if (node.Problem) return marked(sentence(node.Problem));
  return node.Subnet ? badge("ready", "member") : badge("pending", "not joined yet");
}

const NODE_COLUMNS = [
  { title: "Node", cell: (node) => link(to.node(node.NodeID), node.Name) },
  { title: "Status", class: "text", cell: membership },
  { title: "Subnet", class: "wide", cell: (node) => mono(node.Subnet) },
  { title: "WireGuard", class: "wide", cell: (node) => node.Implementation },
  { title: "Behind NAT", class: "wide", cell: (node) => yesOrNo(node.IsBehindNAT) },
  { title: "Allocations", class: "number", cell: (node) => number(node.Allocations) },
];

export function privateNetwork(page) {
  page.title = "Private network";
  const show = examination(page, "network");
  return () => show(() => null, ({ IsEnabled, Subnet, Port, Nodes, Pairs, PairCount }) => {
    if (!IsEnabled) return card("", empty(marked("The private network is off; `encamp cluster network enable` turns it on.")));
    const title = PairCount > Pairs.length ? `${number(Pairs.length)} of ${number(PairCount)} pairs` : "Pairs";
    return [
      facts([["Subnet", mono(Subnet)], ["Port", `${Port}/udp`]]),
      card(title, table(PAIR_COLUMNS, Pairs, "There is no pair of running members.")),
      card("Nodes", table(NODE_COLUMNS, Nodes ?? [])),
    ];
  });
}
