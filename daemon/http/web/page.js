// The life of one view: its URL, what it follows, and when it is drawn. Everything ends when the user leaves it.

import { ApiError, follow, get, optional, search, sleep, visible, withRows } from "./api.js";

/** What is known about the user. `token` is null without ACLs, and before the login. */
export const session = { hasAcls: false, token: null, namespaces: [], regions: [] };

/** The namespace of a form or URL that names none. */
export const usualNamespace = () => (session.namespaces.includes("default") ? "default" : session.namespaces[0] ?? "default");

/** A name as the command takes it, and as questions and messages show it: `web@shop`. */
export const qualified = (name, namespace) => (namespace === "default" ? name : `${name}@${namespace}`);
export const jobName = (job) => qualified(job.ID, job.Namespace);

// the agent fills this in
const ISOLATING_DRIVERS = [];

/** Some answers change with the time alone, and some tokens may not read events. */
const REFRESH_MS = 10_000;
const PACE_MS = 300;
const PROGRESS_MS = 1000;
/** A machine that has lost its power closes no connection. A table gets a frame every 5 s. */
const SLOW_MS = 8000;
const SILENT_MS = 15_000;
const SILENT = new ApiError(0, "The agent does not respond.");

export function go(url, { replace = false } = {}) {
  history[replace ? "replaceState" : "pushState"](null, "", url);
  dispatchEvent(new PopStateEvent("popstate"));
}

const segment = encodeURIComponent;
const segments = (text) => text.split("/").map(segment).join("/");

/** The URLs of the views. They are Nomad's, so that the links which its command line prints work. */
export const to = {
  page: (name, query) => `/ui/${name}${search(query)}`,
  job: (id, namespace, tab, query) => to.page(`jobs/${segment(id)}@${segment(namespace)}${tab ? `/${tab}` : ""}`, query),
  alloc: (id, tab, query) => to.page(`allocations/${segment(id)}${tab ? `/${tab}` : ""}`, query),
  node: (id) => to.page(`clients/${segment(id)}`),
  evaluation: (id) => to.page(`evaluations/${segment(id)}`),
  service: (name, namespace) => to.page(`services/${segment(name)}@${segment(namespace)}`),
  volume: (id, namespace) => to.page(`volumes/${segment(id)}@${segment(namespace)}`),
  variable: (name, namespace) => to.page(`variables/var/${segments(name)}@${segment(namespace)}`),
};

export class Page {
  #life = new AbortController();
  #verdicts = new Map();
  #problems = new Map();
  signal = this.#life.signal;
  title = "";
  /** Reads the view's data again; an action calls it when it is done. */
  refresh = () => {};

  constructor(draw) {
    this.draw = () => this.signal.aborted || draw();
  }

  close() {
    this.#life.abort();
  }

  /** Why what is shown may be out of date. */
  get problem() {
    return [...this.#problems.values()].find(Boolean);
  }

  query(name) {
    return new URLSearchParams(location.search).get(name) ?? "";
  }

  /** Changes parameters of the URL without leaving the view. */
  setQuery(values) {
    const query = { ...Object.fromEntries(new URLSearchParams(location.search)), ...values };
    history.replaceState(null, "", location.pathname + search(query));
    this.draw();
  }

  /** `name@namespace` from a URL, as both parts. */
  scoped(text) {
    const at = text.lastIndexOf("@");
    const [name, namespace] = at < 0 ? [text, this.query("namespace")] : [text.slice(0, at), text.slice(at + 1)];
    return [decodeURIComponent(name), decodeURIComponent(namespace) || usualNamespace()];
  }

  get(route, query) {
    return get(route, query, { signal: this.signal });
  }

  /** Asks about all operations, and about `capabilities` that some of them need in addition. */
  async askRights(namespace, name, capabilities = []) {
    if (!session.hasAcls) return;
    const check = (operation) => optional(this.get("acl/check", { namespace, name, operation }));
    const answers = await Promise.all(["", ...capabilities].map(check));
    const verdicts = answers.flatMap((answer) => answer?.Verdicts ?? []);
    this.#verdicts = new Map(verdicts.map((verdict) => [verdict.Operation, verdict]));
  }

  /** Whether the token may call all of these operations, or has these capabilities. The servers decide in any case. */
  may(...operations) {
    return operations.every((operation) => this.#verdicts.get(operation)?.Allowed ?? true);
  }

  /** Whether it may run commands in a task. `askRights` must have asked about `alloc-node-exec`. */
  mayExec(task) {
    return this.may("Allocations.Exec") && (ISOLATING_DRIVERS.includes(task?.Driver) || this.may("alloc-node-exec"));
  }

  #note(source, error) {
    this.#problems.set(source, error);
    this.draw();
  }

  async #attempt(work) {
    const timer = setTimeout(() => this.#note(work, SILENT), SLOW_MS);
    await work().then(() => this.#note(work, null), (error) => this.#note(work, error));
    clearTimeout(timer);
  }

  /** Calls `load` now, and again after each event of the topics. It takes at most `share` of the time. */
  async watch(topics, namespace, load, share = 0.2) {
    await load();
    let isDue = false;
    let waiting = new AbortController();
    this.refresh = () => ((isDue = true), waiting.abort());
    this.signal.addEventListener("abort", () => waiting.abort());
    // an index that the cluster has not reached selects only new events; the refresh covers those before
    const query = { topic: topics, namespace, index: Number.MAX_SAFE_INTEGER };
    const take = (batch) => batch.Events && this.refresh();
    if (topics.length) follow("event/stream", query, this.signal, { take, opened: this.refresh });
    (async () => {
      while (!this.signal.aborted) {
        if (!isDue) await sleep(this.problem ? 2000 : REFRESH_MS, (waiting = new AbortController()).signal);
        await visible(this.signal);
        isDue = false;
        const began = performance.now();
        await this.#attempt(load);
        await sleep(Math.min(Math.max(PACE_MS, (performance.now() - began) / share), REFRESH_MS), this.signal);
      }
    })();
  }

  /** For work that has no events: `watch` reads more often while `isBusy()`. */
  followProgress(isBusy) {
    const timer = setInterval(() => isBusy() && this.refresh(), PROGRESS_MS);
    this.signal.addEventListener("abort", () => clearInterval(timer));
  }

  /** Calls `work` repeatedly, for measurements, of which there are no events. */
  async every(ms, work) {
    while (!this.signal.aborted) {
      await this.#attempt(work);
      this.draw();
      await sleep(ms, this.signal);
      await visible(this.signal);
    }
  }

  /** Follows a table of the servers, which search, sort and page it. Resolves with the first frame. */
  table(query, take, signal = this.signal) {
    let timer;
    const expectFrame = () => {
      clearTimeout(timer);
      timer = setTimeout(() => signal.aborted || document.hidden || this.#note("table", SILENT), SILENT_MS);
    };
    return new Promise((resolve, reject) => {
      follow("encamp/view", { ...query, follow: true }, signal, {
        take: (frame) => (take(withRows(frame)), expectFrame(), resolve(), this.#note("table", null)),
        failed: (error) => (clearTimeout(timer), reject(error), this.#note("table", error)),
      });
    });
  }
}
