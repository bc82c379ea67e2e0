// Finds the view of a URL, and draws the frame around it.

import { alertCount, countAlerts, countBadge, countText } from "./alert_count.js";
import { ask } from "./dialog.js";
import { h, render } from "./dom.js";
import { sentence } from "./format.js";
import { list } from "./lists.js";
import { account, closed, identify, signIn } from "./login.js";
import { overview, servers } from "./overview.js";
import { go, Page, session, to } from "./page.js";
import { resourceList, RESOURCES } from "./resources.js";
import { may } from "./rights.js";
import { button, empty, heading, link, notice, select } from "./widgets.js";

/** A view whose module is loaded only when it is needed. */
function lazy(module, name = module) {
  const load = () => import(`./${module}.js`).catch(() => {
    // a browser never tries the same import again
    throw Object.assign(new Error("A part of the page could not be loaded. Reload the page."), { status: 400 });
  });
  return Object.assign(async (...given) => (await load())[name](...given), { load });
}

const evaluations = list("evals", "Evaluations");
const evaluation = lazy("job", "evaluation");

/** A view gets the page and the groups of its pattern, reads its data, and returns the function that draws it. */
const ROUTES = [
  ["", overview],
  ["alerts", lazy("alerts")],
  ["jobs", list("jobs", "Jobs")],
  ["jobs/run", lazy("run")],
  ["jobs/(.+@[^/]+)/edit", lazy("run")],
  // Nomad's command line does not escape the slash in the id of a launched job
  ["jobs/(.+@[^/]+)(?:/([^/]+))?", lazy("job")],
  ["jobs/(.+?)(?:/(logs|failures|usage|versions|definition|deployments|evaluations|services|allocations))?", lazy("job")],
  ["allocations", list("allocs", "Allocations")],
  ["allocations/([^/]+)(?:/(logs|fs|shell))?", lazy("allocation")],
  ["deployments", list("deployments", "Deployments")],
  ["evaluations", (page) => (page.query("currentEval") ? evaluation(page, page.query("currentEval")) : evaluations(page))],
  ["evaluations/([^/]+)", evaluation],
  ["services", list("services", "Services")],
  ["services/([^/]+)", lazy("services", "service")],
  ["routes", lazy("routes")],
  ["routes/(.+)", lazy("routes", "route")],
  ["variables(?:/path/(.*))?", lazy("variables")],
  ["variables/new", lazy("variables", "newVariable")],
  ["variables/var/(.+)", lazy("variables", "variable")],
  ["volumes", lazy("volumes")],
  ["volumes/([^/]+)", lazy("volumes", "volume")],
  ["clients", list("nodes", "Nodes")],
  ["clients/([^/]+)", lazy("node")],
  ["topology", lazy("topology")],
  ["servers(?:/.*)?", servers],
  ["cluster", lazy("cluster", "clusterStatus")],
  ["network", lazy("cluster", "privateNetwork")],
  ["settings/tokens", account],
  ...RESOURCES.map((each) => [each.path, resourceList(each)]),
].map(([pattern, view]) => [new RegExp(`^/ui/?${pattern}/?$`), view]);

/** The text, the path, the key after `g`, the outline of the icon, and the operation that the page needs. */
const SECTIONS = [
  ["Overview", "", "o", "M2 2h5v6H2zM9 2h5v3H9zM9 7h5v7H9zM2 10h5v4H2z", "View.Stream"],
  ["Alerts", "alerts", "l", "M8 2l6.5 11.5h-13zM8 6.5v3M8 11.25v.5", "Alert.List"],
  ["Jobs", "jobs", "j", "M2 5h12v8H2zM6 5V3h4v2M2 9h12", "Job.List"],
  ["Routes", "routes", "u", "M8 2a6 6 0 100 12A6 6 0 008 2zM2 8h12M8 2C5 5 5 11 8 14c3-3 3-9 0-12", "Route.List"],
  ["Services", "services", "s", "M6 2h4v4H6zM2 10h4v4H2zM10 10h4v4h-4zM8 6v2M4 10V8h8v2", "Service.List"],
  ["Variables", "variables", "v", "M3 7h10v7H3zM5.5 7V4.5a2.5 2.5 0 015 0V7", "Variables.List"],
  ["Volumes", "volumes", "m", "M3 4a5 2 0 1010 0A5 2 0 103 4v8a5 2 0 0010 0V4M3 8a5 2 0 0010 0", "HostVolume.List"],
  ["Deployments", "deployments", "d", "M8 11V2M4.5 5.5L8 2l3.5 3.5M2 10v4h12v-4", "Deployment.List"],
  ["Allocations", "allocations", "a", "M8 2l5.5 3v6L8 14l-5.5-3V5zM2.5 5L8 8l5.5-3M8 8v6", "Alloc.List"],
  ["Evaluations", "evaluations", "e", "M2 4l1.5 1.5L6 3M2 11l1.5 1.5L6 10M8.5 4.5H14M8.5 11.5H14", "Eval.List"],
  ["Nodes", "clients", "n", "M2 3h12v8H2zM5 14h6M8 11v3", "Node.List"],
  ["Topology", "topology", "t", "M2 2h12v12H2zM2 6h12M2 10h12M7 2v4M10 6v4M5 10v4", "Node.List"],
  ["Servers", "servers", "r", "M2 2.5h12v4.5H2zM2 9h12v4.5H2zM4.5 4.75h1M4.5 11.25h1", "Status.Members"],
  ["Network", "network", "w", "M6.5 2h3v3h-3zM2 11h3v3H2zM11 11h3v3h-3zM7 5l-3 6M9 5l3 6M5 12.5h6", "Network.Status"],
  ["Cluster status", "cluster", "i", "M1.5 8h3l2-5 3 10 2-5h3", "Server.Diagnose"],
  ...RESOURCES.map((each) => [each.title, each.path, "", "M2 4h12M2 8h12M2 12h12", each.operation]),
];
const sections = () => SECTIONS.filter(([, , , , operation]) => may(operation));
const THEME = "encamp.theme";
const RETRY_MS = 3000;

let page;
let body = () => empty("Loading…");
let isIdentified = false;
let isCountingAlerts = false;
let isDrawDue = false;

function draw() {
  if (isDrawDue) return;
  isDrawDue = true;
  requestAnimationFrame(() => ((isDrawDue = false), drawNow()));
}

function drawNow() {
  document.title = `${alertCount.open ? `(${countText()}) ` : ""}${page.title ? `${page.title} · ` : ""}encamp`;
  const problem = page.problem;
  render(document.getElementById("app"), [
    h("a.skip", { href: "#main" }, "Skip to content"),
    sidebar(),
    h("main", { id: "main", tabindex: -1 },
      problem && notice("warn", `What you see may be out of date. ${sentence(problem.message)} `,
        problem.status === 403 && h("a", { href: location.href, target: "_self" }, "Sign in again")),
      h(".stack", { key: body }, body())),
  ]);
}

function sidebar() {
  const current = location.pathname.split("/")[2] ?? "";
  const item = ([text, name, , d]) => h("a", { href: to.page(name), "aria-current": name === current && "page" },
    h("svg", { viewBox: "0 0 16 16", "aria-hidden": "true" }, h("path", { d })), text, name === "alerts" && countBadge());
  const region = new URLSearchParams(location.search).get("region") ?? "";
  const who = session.token ? session.token.Name || "Your token" : session.hasAcls ? "Sign in" : "Open access";
  return h("aside",
    h("a.brand", { href: to.page("") }, h("img", { src: "/ui/assets/icon.svg", alt: "" }), "encamp"),
    h("nav", { "aria-label": "Sections" }, isIdentified && !mustSignIn() && sections().map(item)),
    h(".settings",
      session.regions.length > 1 && select("Region", region, [["", "This region"], ...session.regions], (next) => location.assign(to.page("", { region: next }))),
      isIdentified && link(to.page("settings/tokens"), who),
      h(".actions", button("Theme", switchTheme), button("Keys", showKeys, { kind: "wide" }))));
}

function switchTheme() {
  const root = document.documentElement;
  const usual = matchMedia("(prefers-color-scheme: dark)").matches ? "dark" : "light";
  const next = (root.style.colorScheme || usual) === "dark" ? "light" : "dark";
  root.style.colorScheme = next === usual ? "" : next;
  localStorage.setItem(THEME, root.style.colorScheme);
}

function showKeys() {
  const keys = [...sections().filter(([, , key]) => key).map(([text, , key]) => [`g ${key}`, text]), ["/", "Search"], ["j k", "Next and previous row"], ["?", "This list"]];
  ask(page, { title: "Keys", body: h("dl.keys", keys.map(([key, text]) => [h("dt", key.split(" ").map((each) => h("kbd", each))), h("dd", text)])) });
}

/** A policy can give some rights to those without a token. */
const mustSignIn = () => session.hasAcls && !session.token && !session.namespaces.length;

async function view(opened) {
  const [pattern, show] = ROUTES.find(([candidate]) => candidate.test(location.pathname)) ?? [];
  // the view reports a failure itself
  show?.load?.().catch(() => {});
  if (!isIdentified) await identify();
  isIdentified = true;
  if (mustSignIn()) return signIn(opened);
  // a login may have returned to another address
  if (pattern && !pattern.test(location.pathname)) return view(opened);
  if (show) return show(opened, ...pattern.exec(location.pathname).slice(1));
  throw Object.assign(new Error("There is no view at this address."), { status: 404 });
}

async function failure(opened, error) {
  if (error.cause === "http_closed") return closed(opened);
  // the token may have expired, or have been deleted, since the page was loaded; if that cannot be told, the refusal is shown
  if (error.status === 403 && session.token) await identify().catch(() => {});
  if (error.status === 403 && session.hasAcls && !session.token) return signIn(opened);
  if (error.status === 0 || error.status >= 500) setTimeout(() => opened === page && navigate(), RETRY_MS);
  opened.title = { 403: "Not allowed", 404: "Not found" }[error.status] ?? "This view cannot be shown";
  return () => [heading(opened.title), notice("bad", sentence(error.message)), error.status === 404 && h("p", link(to.page(""), "Go to the overview"))];
}

async function navigate() {
  page?.close();
  let opened = (page = new Page(draw));
  let shown;
  document.body.classList.add("loading");
  try {
    shown = await view(opened);
  } catch (error) {
    if (opened !== page) return;
    // a part of the view may have begun to follow a stream
    opened.close();
    opened = page = new Page(draw);
    shown = await failure(opened, error);
  }
  if (opened !== page) return;
  body = shown;
  document.body.classList.remove("loading");
  drawNow();
  scrollTo(0, 0);
  document.getElementById("main").focus({ preventScroll: true });
  // only now, because a server with thousands of jobs would make the view wait for the count
  if (isIdentified && !isCountingAlerts && !mustSignIn() && may("Alert.List")) {
    isCountingAlerts = true;
    countAlerts(draw);
  }
}

addEventListener("click", (event) => {
  const anchor = event.target.closest("a[href]");
  if (!anchor || anchor.target || event.ctrlKey || event.metaKey || event.shiftKey || event.altKey) return;
  event.preventDefault();
  if (anchor.hash) document.getElementById("main").focus();
  else go(anchor.href);
});

let lastKey = "";
addEventListener("keydown", (event) => {
  if (event.ctrlKey || event.metaKey || event.altKey || event.target.closest("input, textarea, select, dialog")) return;
  const section = lastKey === "g" && sections().find(([, , key]) => key === event.key);
  lastKey = event.key;
  if (section) go(to.page(section[1]));
  else if (event.key === "/") document.querySelector("input[type=search]")?.focus();
  else if (event.key === "?") showKeys();
  else if (event.key === "j" || event.key === "k") {
    const links = [...document.querySelectorAll("main td:first-child a")];
    links[Math.max(0, links.indexOf(document.activeElement) + (event.key === "j" ? 1 : -1))]?.focus();
  } else return;
  event.preventDefault();
});

addEventListener("popstate", navigate);
// a link that differs only in its fragment loads nothing by itself
addEventListener("hashchange", () => location.hash.startsWith("#ott=") && location.reload());
// another tab has signed in or out
addEventListener("storage", (event) => event.key === "encamp.token" && location.reload());
document.documentElement.style.colorScheme = localStorage.getItem(THEME) ?? "";
// times such as "5 s ago" go on
setInterval(draw, 5000);
navigate();
drawNow();
