// A terminal in the page, and the WebSocket that connects it to a command in a task.

import { search, token } from "./api.js";
import { h } from "./dom.js";
import { Screen } from "./terminal.js";

const KEYS = {
  Enter: "\r", Backspace: "\x7f", Tab: "\t", Escape: "\x1b",
  Delete: "\x1b[3~", PageUp: "\x1b[5~", PageDown: "\x1b[6~",
};
const CURSOR_KEYS = { ArrowUp: "A", ArrowDown: "B", ArrowRight: "C", ArrowLeft: "D", Home: "H", End: "F" };
/** The width of `.ruler` in style.css. */
const RULER_CELLS = 100;

const base64 = (text) => btoa(Array.from(new TextEncoder().encode(text), (byte) => String.fromCharCode(byte)).join(""));

function css({ ink, paper, isBold, isUnderlined, isInverse }) {
  if (isInverse) [ink, paper] = [paper ?? "var(--paper)", ink ?? "var(--ink)"];
  const rules = [
    ink && `color:${ink}`, paper && `background:${paper}`,
    isBold && "font-weight:700", isUnderlined && "text-decoration:underline",
  ];
  return rules.filter(Boolean).join(";");
}

/** One element for each run of cells that look alike. */
function described(line, cursor) {
  const runs = [];
  line.forEach(([character, look], at) => {
    const style = css(at === cursor ? { ...look, isInverse: !look.isInverse } : look);
    if (runs.at(-1)?.style !== style) runs.push({ text: "", style });
    runs.at(-1).text += character;
  });
  if (!runs.at(-1).style) runs.at(-1).text = runs.at(-1).text.trimEnd();
  return h("div", runs.map(({ text, style }) => (style ? h("span", { style }, text) : text)));
}

const rulerOf = (node) => node.querySelector(".ruler").getBoundingClientRect();
const isWritten = (line) => line.some(([character]) => character !== " ");

/** How many columns and rows fit into the element. */
function capacity(node) {
  const ruler = rulerOf(node);
  const { paddingLeft, paddingTop } = getComputedStyle(node);
  const width = (node.clientWidth - 2 * parseFloat(paddingLeft)) / (ruler.width / RULER_CELLS);
  const height = (node.clientHeight - 2 * parseFloat(paddingTop)) / ruler.height;
  return [width, height].map((cells) => Math.max(2, Math.floor(cells)));
}

/** For one command. Draw it with `draw()`; `run` waits for that, so that the command starts with the right size. */
export function terminal(page) {
  let socket, element, hasNews;
  const send = (message) => socket?.readyState === WebSocket.OPEN && socket.send(JSON.stringify(message));
  const type = (text) => send({ stdin: { data: base64(text) } });
  const screen = new Screen(80, 24, type);
  const sendSize = () => send({ tty_size: { width: screen.width, height: screen.height } });
  const measured = Promise.withResolvers();
  const observer = new ResizeObserver(() => {
    if (!element.isConnected) return observer.disconnect();
    screen.resize(...capacity(element));
    sendSize();
    measured.resolve();
    hasNews = true;
    page.draw();
  });
  const close = () => socket?.close();
  page.signal.addEventListener("abort", close);

  /** `query(screen)` gives the route's parameters. Resolves with the `exitCode`, or else the `reason` for the end. */
  async function run(route, query) {
    await measured.promise;
    if (page.signal.aborted) return { reason: "The view was left." };
    const decoder = new TextDecoder();
    let exitCode;
    const parameters = search({ ...query(screen), ws_handshake: true });
    socket = new WebSocket(`${location.origin.replace("http", "ws")}/v1/${route}${parameters}`);
    socket.onopen = () => (send({ version: 1, auth_token: token.get() }), sendSize());
    socket.onmessage = ({ data }) => {
      const { stdout, stderr, exited, result } = JSON.parse(data);
      const bytes = Uint8Array.from(atob((stdout ?? stderr)?.data ?? ""), (character) => character.charCodeAt(0));
      screen.write(decoder.decode(bytes, { stream: true }));
      if (exited) exitCode = result?.exit_code ?? 0;
      hasNews ||= bytes.length > 0;
      page.draw();
    };
    const { reason } = await new Promise((resolve) => (socket.onclose = resolve));
    socket = null;
    return { exitCode, reason: reason || "The connection was closed." };
  }

  function onkeydown(event) {
    const { key, ctrlKey, shiftKey, altKey, isComposing } = event;
    event.stopPropagation();
    // Shift+Tab leaves the terminal, and Ctrl+V pastes
    if (isComposing || (shiftKey && (ctrlKey || key === "Tab")) || (ctrlKey && key === "v")) return;
    const control = ctrlKey && !altKey && /^[a-z[\\\]]$/.test(key) && String.fromCharCode(key.charCodeAt(0) & 31);
    const lead = screen.hasCursorKeyMode ? "\x1bO" : "\x1b[";
    const text = CURSOR_KEYS[key] ? lead + CURSOR_KEYS[key] : KEYS[key] ?? control;
    if (text) (event.preventDefault(), type(text));
  }

  // a text area receives what keys alone do not say: pasted text, accents, and the keyboards of phones
  const oninput = ({ target, isComposing }) =>
    isComposing || (type(target.value.replaceAll("\n", "\r")), (target.value = ""));
  const focus = () => element.querySelector("textarea").focus({ preventScroll: true });
  const onpaint = (node) => queueMicrotask(() => {
    if (node !== element) {
      element = node;
      observer.observe(node);
      node.querySelector("textarea").addEventListener("compositionend", oninput);
      focus();
      node.scrollIntoView({ block: "nearest" });
    }
    // the history gets the room of the empty lines at the end
    const below = screen.lines.length - 1 - Math.max(screen.y, screen.lines.findLastIndex(isWritten));
    if (hasNews) node.scrollTo({ top: node.scrollHeight - node.clientHeight - below * rulerOf(node).height });
    hasNews = false;
  });
  const onclick = () => getSelection().isCollapsed && focus();
  const draw = () => h(".terminal", { key: screen, onpaint, onclick },
    h("span.ruler"),
    h(".earlier", screen.history.map((line) => (line.element ??= described(line)))),
    h("div", screen.lines.map((line, y) => described(line, socket && y === screen.y && screen.x))),
    h("textarea", { "aria-label": "Terminal", autocapitalize: "off", spellcheck: "false", onkeydown, oninput }));
  return { run, close, draw };
}
