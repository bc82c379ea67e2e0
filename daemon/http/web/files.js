// The files of an allocation.

import { path, request } from "./api.js";
import { toast } from "./dialog.js";
import { h, save } from "./dom.js";
import { bytes } from "./format.js";
import { to } from "./page.js";
import { ago, button, card, empty, link, mono, muted, notice, table } from "./widgets.js";

const SHOWN_BYTES = 500_000;

export async function files(page, current) {
  const id = current().ID;
  const parts = page.query("path").split("/").filter(Boolean);
  const name = `/${parts.join("/")}`;
  const href = (each) => to.alloc(id, "fs", { path: each.join("/") });
  const read = (verb, query) => request(path`client/fs/${verb}/${id}`, { path: name, ...query }, { signal: page.signal });

  async function download() {
    try {
      save(new Blob([await (await read("cat")).blob()], { type: "application/octet-stream" }), parts.at(-1));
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
