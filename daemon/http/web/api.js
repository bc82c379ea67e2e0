// Requests to the HTTP API, and its streams.

const TOKEN = "encamp.token";

export const token = {
  get: () => localStorage.getItem(TOKEN) ?? "",
  set: (secret) => (secret ? localStorage.setItem(TOKEN, secret) : localStorage.removeItem(TOKEN)),
};

export class ApiError extends Error {
  /** `status` is 0 if the agent has not answered. `cause` is its name for the error, if it has one. */
  constructor(status, message, cause) {
    super(message, { cause });
    this.status = status;
  }
}

/** A tag for templates that escapes each value as one segment of a URL. */
export const path = (parts, ...values) => String.raw({ raw: parts }, ...values.map(encodeURIComponent));

/** The query of a URL, without empty values. It stays in the region of the current page. */
export function search(query = {}) {
  const found = new URLSearchParams();
  const region = new URLSearchParams(location.search).get("region");
  for (const [name, values] of Object.entries({ region, ...query })) {
    for (const value of [values].flat()) if (value != null && value !== "") found.append(name, value);
  }
  return String(found) && `?${found}`;
}

export async function request(route, query, { method = "GET", body, signal, secret = token.get() } = {}) {
  const headers = secret ? { "X-Nomad-Token": secret } : {};
  let answer;
  try {
    const options = { method, headers, signal, cache: "no-store", body: body && JSON.stringify(body) };
    answer = await fetch(`/v1/${route}${search(query)}`, options);
  } catch (error) {
    throw signal?.aborted ? error : new ApiError(0, "The agent does not respond.");
  }
  // some refusals have status 200, as in Nomad; they have a reason like all others
  const reason = answer.headers.get("X-Encamp-Reason");
  if (answer.ok && !reason) return answer;
  const message = reason ? unescaped(reason) : await answer.text();
  throw new ApiError(answer.status, message, answer.headers.get("X-Encamp-Cause"));
}

/** A header has only ASCII, and Python's escapes for the rest. */
function unescaped(text) {
  return text.replace(/\\(x\w{2}|u\w{4}|U\w{8}|.)/g, (_, code) =>
    code.length > 1 ? String.fromCodePoint(parseInt(code.slice(1), 16)) : ({ n: "\n", t: "\t" }[code] ?? code));
}

export async function get(route, query, options) {
  const text = await (await request(route, query, options)).text();
  return text ? JSON.parse(text) : null;
}

export const put = (route, query, body = {}) => get(route, query, { method: "PUT", body });
export const remove = (route, query) => get(route, query, { method: "DELETE" });

/** The answer, or null if the object does not exist or the token may not read it. */
export function optional(promise) {
  return promise.catch((error) => {
    if ([400, 403, 404].includes(error.status)) return null;
    throw error;
  });
}

export function sleep(ms, signal) {
  return new Promise((resolve) => {
    const end = () => (clearTimeout(timer), signal?.removeEventListener("abort", end), resolve());
    const timer = setTimeout(end, signal?.aborted ? 0 : ms);
    signal?.addEventListener("abort", end);
  });
}

export async function visible(signal) {
  while (document.hidden && !signal.aborted) {
    await new Promise((resolve) => document.addEventListener("visibilitychange", resolve, { once: true, signal }));
  }
}

/**
 * Calls `take` with each line of JSON of a stream, until `signal` aborts. A stream that ends is opened again.
 * Browsers allow six connections to a host for all tabs together, so a hidden tab gives up its streams.
 */
export async function follow(route, query, signal, { take, opened, failed }) {
  while (!signal.aborted) {
    const hiding = new AbortController();
    const either = AbortSignal.any([signal, hiding.signal]);
    document.addEventListener("visibilitychange", () => document.hidden && hiding.abort(), { signal: either });
    let pause = 1000;
    try {
      const answer = await request(route, typeof query === "function" ? query() : query, { signal: either });
      opened?.();
      const reader = answer.body.pipeThrough(new TextDecoderStream()).getReader();
      for (let rest = "", chunk; !(chunk = await reader.read()).done; ) {
        const lines = (rest + chunk.value).split("\n");
        rest = lines.pop();
        for (const line of lines) take(JSON.parse(line));
      }
    } catch (error) {
      if (!either.aborted) failed?.(error instanceof ApiError ? error : new ApiError(0, "The connection was lost."));
      if (error.status === 403) pause = 10_000;
    }
    hiding.abort();
    await (document.hidden ? visible(signal) : sleep(pause, signal));
  }
}

/** A frame of /v1/encamp/view, with `rows` as objects. */
export function withRows(frame) {
  const rows = (frame.Rows ?? []).map((row) => Object.fromEntries(frame.Columns.map((name, at) => [name, row[at]])));
  return { ...frame, rows };
}
