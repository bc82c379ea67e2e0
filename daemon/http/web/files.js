// The logs and the files of an allocation.

import { follow, path, request } from "./api.js";
import { toast } from "./dialog.js";
import { h } from "./dom.js";
import { bytes } from "./format.js";
import { to } from "./page.js";
import { ago, button, card, empty, link, mono, muted, notice, searchBox, select, table } from "./widgets.js";

const TAIL_BYTES = 100_000;
const KEPT_CHARACTERS = 300_000;
const SHOWN_BYTES = 500_000;
/** Colours and cursor movements of terminals. */
const ESCAPES = /\x1b\[[0-9;?]*[A-Za-z]/g;

export function logs(page, current) {
  const alloc = current();
  const names = alloc.Job?.TaskGroups.find((each) => each.Name === alloc.TaskGroup)?.Tasks.map((each) => each.Name)
    ?? Object.keys(alloc.TaskStates ?? {});
  const task = () => page.query("task") || names[0];
  const type = () => page.query("type") || "stdout";
  let text = "";
  let isAtEnd = true;
  let problem, following;

  function open() {
    following?.abort();
    following = new AbortController();
    let decoder, isNew;
    [text, problem, isAtEnd] = ["", "", true];
    const query = { task: task(), type: type(), follow: true, origin: "end", offset: TAIL_BYTES };
    follow(path`client/fs/logs/${alloc.ID}`, query, AbortSignal.any([page.signal, following.signal]), {
      opened: () => ([decoder, isNew, problem] = [new TextDecoder(), true, ""]),
      failed: (error) => ((problem = error.message), page.draw()),
      take({ Data }) {
        if (!Data) return;
        // a stream that is opened again begins with the same tail
        const more = decoder.decode(Uint8Array.from(atob(Data), (each) => each.charCodeAt(0)), { stream: true });
        text = ((isNew ? "" : text) + more).slice(-KEPT_CHARACTERS);
        isNew = false;
        page.draw();
        requestAnimationFrame(() => isAtEnd && document.querySelector(".log")?.scrollTo({ top: 1e9 }));
      },
    });
  }

  const choose = (name) => (value) => (page.setQuery({ [name]: value }), open());
  const onscroll = ({ target }) => (isAtEnd = target.scrollHeight - target.scrollTop - target.clientHeight < 40);
  open();
  return () => {
    const wanted = page.query("search").toLowerCase();
    const plain = text.replace(ESCAPES, "");
    const shown = wanted ? plain.split("\n").filter((line) => line.toLowerCase().includes(wanted)).join("\n") : plain;
    return card("", [
      h("header",
        h(".actions", select("Task", task(), names, choose("task")),
          h(".segments", ["stdout", "stderr"].map((each) =>
            h("button", { type: "button", "aria-pressed": String(each === type()), onclick: () => choose("type")(each) }, each)))),
        searchBox("Filter lines", page.query("search"), (search) => page.setQuery({ search }))),
      problem && h(".padded", notice("warn", problem)),
      h("pre.code.log", { tabindex: 0, "aria-label": "Log", onscroll }, shown || muted(text ? "No line matches." : `Nothing in ${type()} yet.`)),
    ]);
  };
}

export async function files(page, current) {
  const id = current().ID;
  const parts = page.query("path").split("/").filter(Boolean);
  const name = `/${parts.join("/")}`;
  const href = (each) => to.alloc(id, "fs", { path: each.join("/") });
  const read = (verb, query) => request(path`client/fs/${verb}/${id}`, { path: name, ...query }, { signal: page.signal });

  async function download() {
    try {
      const url = URL.createObjectURL(new Blob([await (await read("cat")).blob()], { type: "application/octet-stream" }));
      Object.assign(document.createElement("a"), { href: url, download: parts.at(-1) }).click();
      URL.revokeObjectURL(url);
    } catch (error) {
      toast(error.message);
    }
  }

  async function content() {
    const file = await (await read("stat")).json();
    if (file.IsDir) {
      const entries = (await (await read("ls")).json()) ?? [];
      return [table([
        { title: "Name", cell: (each) => link(href([...parts, each.Name]), each.Name, each.IsDir && "/") },
        { title: "Size", class: "number", cell: (each) => !each.IsDir && bytes(each.Size) },
        { title: "Mode", class: "wide", cell: (each) => mono(each.FileMode) },
        { title: "Modified", cell: (each) => ago(each.ModTime) },
      ], entries.sort((a, b) => b.IsDir - a.IsDir), "This directory is empty.")];
    }
    const text = await (await read("readat", { offset: 0, limit: SHOWN_BYTES })).text();
    const size = file.Size > SHOWN_BYTES ? `the first ${bytes(SHOWN_BYTES)} of ${bytes(file.Size)}` : bytes(file.Size);
    const body = text.includes("\0") ? empty("This file is not text.") : h("pre.code.log", { tabindex: 0 }, text);
    return [body, [muted(size), button("Download", download)]];
  }

  const [body, aside] = await content().catch((error) => [h(".padded", notice("warn", error.message))]);
  const crumbs = [link(href([]), "Files"), parts.map((each, at) => [" / ", link(href(parts.slice(0, at + 1)), each)])];
  return () => card(crumbs, body, aside);
}
