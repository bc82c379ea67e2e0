// Asks before an action, and reports its result.

import { h, render } from "./dom.js";
import { sentence } from "./format.js";
import { button, marked, notice } from "./widgets.js";

const TOAST_MS = 5000;

export function toast(text) {
  const node = document.createElement("div");
  node.textContent = text;
  document.getElementById("toasts").append(node);
  setTimeout(() => node.remove(), TOAST_MS);
}

/**
 * Shows a dialog. Its button `verb` calls `work(values of the form, {signal, report})`, which returns a message.
 * An error stays in the dialog. Closing the dialog aborts `signal`.
 */
export function ask(page, { title, body, verb, danger = false, isWide = false, work }) {
  const dialog = document.createElement("dialog");
  const closing = new AbortController();
  let [isBusy, progress, problem] = [false, "", ""];

  async function onsubmit(event) {
    event.preventDefault();
    const values = Object.fromEntries(new FormData(event.target));
    [isBusy, problem] = [true, ""];
    draw();
    try {
      toast(await work(values, { signal: closing.signal, report: (text) => ((progress = text), draw()) }));
      dialog.close();
    } catch (error) {
      [isBusy, progress, problem] = [false, "", error.message];
      if (dialog.open) draw();
      else toast(problem);
    }
    page.refresh();
  }

  const draw = () => render(dialog, h("form", { onsubmit },
    h("h2", title), body, progress && notice("busy", progress), problem && notice("bad", marked(problem)),
    h(".actions", button(verb ? "Cancel" : "Close", () => dialog.close()),
      verb && h("button", { class: danger ? "danger solid" : "primary", disabled: isBusy }, verb))));

  dialog.setAttribute("aria-label", title);
  dialog.classList.toggle("large", isWide);
  dialog.onclose = () => (closing.abort(), dialog.remove());
  page.signal.addEventListener("abort", () => dialog.close(), { signal: closing.signal });
  draw();
  document.body.append(dialog);
  dialog.showModal();
}

/** A button that asks. There is none if the token may not call `operations`, which is one or a list. */
export function action(page, text, operations, question, kind = question.danger ? "danger" : null) {
  return page.may(...[operations].flat()) && button(text, () => ask(page, { verb: text, ...question }), { kind });
}

/** Like `action`, for a question that `prepare()` must first get from the servers. */
export function preparedAction(page, text, operations, prepare, kind) {
  async function onclick({ currentTarget: pressed }) {
    pressed.disabled = true;
    const refused = (error) => ({ title: text, verb: null, body: notice("bad", marked(sentence(error.message))) });
    const question = await prepare().catch(refused);
    pressed.disabled = false;
    if (!page.signal.aborted) ask(page, { verb: text, ...question });
  }
  return page.may(...[operations].flat()) && button(text, onclick, { kind });
}
