// A shell in a task. It starts only on request, so that no link can run a command.

import { path, search, token } from "./api.js";
import { h } from "./dom.js";
import { Screen } from "./terminal.js";
import { button, card, empty, muted, notice, select } from "./widgets.js";

const HEIGHT = 30;
const COMMAND = ["/bin/sh", "-c", "export TERM=vt102; command -v bash >/dev/null && exec bash; exec /bin/sh"];
const KEYS = { Enter: "\r", Backspace: "\x7f", Tab: "\t", Escape: "\x1b", Delete: "\x1b[3~", Home: "\x01", End: "\x05" };
const ARROWS = { ArrowUp: "A", ArrowDown: "B", ArrowRight: "C", ArrowLeft: "D" };

/** One element for each run of cells that look alike. */
function described(line, cursor) {
  const runs = [];
  line.forEach(([character, isInverse], at) => {
    if (runs.at(-1)?.[1] !== (isInverse !== (at === cursor))) runs.push(["", isInverse !== (at === cursor)]);
    runs.at(-1)[0] += character;
  });
  if (!runs.at(-1)[1]) runs.at(-1)[0] = runs.at(-1)[0].trimEnd();
  return h("div", runs.map(([text, isInverse]) => (isInverse ? h("mark", text) : text)));
}

export function shell(page, current) {
  const running = () => Object.keys(current().TaskStates ?? {}).filter((name) => current().TaskStates[name].State === "running");
  const task = () => page.query("task") || running()[0];
  let socket, screen, ended, hasNews, isNew;
  const send = (message) => socket?.readyState === WebSocket.OPEN && socket.send(JSON.stringify(message));
  const type = (text) => send({ stdin: { data: btoa(Array.from(new TextEncoder().encode(text), (each) => String.fromCharCode(each)).join("")) } });

  function open({ target }) {
    const [decoder, width] = [new TextDecoder(), Math.max(40, Math.floor(target.closest(".card").clientWidth / 8.2) - 4)];
    const query = { task: task(), tty: true, ws_handshake: true, command: JSON.stringify(COMMAND), namespace: current().Namespace };
    [screen, ended, isNew] = [new Screen(width, HEIGHT, type), "", true];
    socket = new WebSocket(location.origin.replace("http", "ws") + path`/v1/client/allocation/${current().ID}/exec` + search(query));
    socket.onopen = () => (send({ version: 1, auth_token: token.get() }), send({ tty_size: { width, height: HEIGHT } }));
    socket.onmessage = ({ data }) => {
      const { stdout, stderr, exited, result } = JSON.parse(data);
      const bytes = Uint8Array.from(atob((stdout ?? stderr)?.data ?? ""), (each) => each.charCodeAt(0));
      screen.write(decoder.decode(bytes, { stream: true }));
      if (exited) ended = `The shell has exited with code ${result?.exit_code ?? 0}.`;
      hasNews ||= bytes.length > 0;
      page.draw();
    };
    socket.onclose = ({ reason }) => (([socket, ended] = [null, ended || reason || "The connection was closed."]), page.draw());
    page.draw();
  }

  function onkeydown(event) {
    const { key, ctrlKey, shiftKey, altKey, isComposing } = event;
    event.stopPropagation();
    // Shift+Tab leaves the terminal, and Ctrl+V pastes
    if (isComposing || (shiftKey && (ctrlKey || key === "Tab")) || (ctrlKey && key === "v")) return;
    const control = ctrlKey && !altKey && /^[a-z[\\\]]$/.test(key) && String.fromCharCode(key.charCodeAt(0) & 31);
    const text = ARROWS[key] ? `\x1b${screen.hasCursorKeyMode ? "O" : "["}${ARROWS[key]}` : KEYS[key] ?? control;
    if (text) (event.preventDefault(), type(text));
  }

  // a text area receives what keys alone do not say: pasted text, accents, and the keyboards of phones
  const oninput = ({ target, isComposing }) => isComposing || (type(target.value.replaceAll("\n", "\r")), (target.value = ""));
  const focus = (node) => node.querySelector("textarea").focus({ preventScroll: true });
  const onpaint = (node) => queueMicrotask(() => {
    if (isNew) (focus(node), (node.querySelector("textarea").addEventListener("compositionend", oninput)));
    if (hasNews) node.scrollTo({ top: node.scrollHeight });
    isNew = hasNews = false;
  });
  const onclick = ({ currentTarget }) => getSelection().isCollapsed && focus(currentTarget);
  page.signal.addEventListener("abort", () => socket?.close());
  return () => card("", [
    h("header", h(".actions", socket
      ? [button("Close shell", () => socket.close()), muted(`Task ${task()}. Shift+Tab leaves the terminal.`)]
      : running().length > 0 && [
        select("Task", task(), running(), (name) => page.setQuery({ task: name })),
        button("Open shell", open, { kind: "primary", refusal: page.refusal("Allocations.Exec") }),
      ])),
    ended && h(".padded", notice("warn", ended)),
    screen ? h(".terminal", { onpaint, onclick },
      h("div", screen.history.map((line) => (line.element ??= described(line)))),
      h("div", screen.lines.map((line, y) => described(line, socket && y === screen.y && screen.x))),
      h("textarea", { "aria-label": "Terminal", autocapitalize: "off", spellcheck: "false", onkeydown, oninput }))
      : empty(running().length ? "The task needs /bin/sh." : "No task is running."),
  ]);
}
