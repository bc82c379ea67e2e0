// The colours of a line of output, as classes of logs.css. The agent has removed all other control sequences.

import { h } from "./dom.js";

// deno-lint-ignore no-control-regex
const COLOUR = /\x1b\[([0-9;:]*)m/;
const SWITCHES = { 1: "bold", 2: "dim", 3: "italic", 4: "underline" };
const RESETS = { 22: ["bold", "dim"], 23: ["italic"], 24: ["underline"], 39: ["colour"], 49: ["ground"] };

/** The nearest of the eight colours, which are readable in both themes. Their bits are red, green and blue. */
function nearest(parts) {
  const [least, most] = [Math.min(...parts), Math.max(...parts)];
  if (most - least <= most / 5) return 7;
  return parts.reduce((bits, part, at) => bits | ((part > (least + most) / 2) << at), 0);
}

/** Takes the arguments of the codes 38 and 48 from `codes`: one of 256 colours, or red, green and blue. */
function extended(codes) {
  if (codes.shift() === 2) return nearest(codes.splice(0, 3));
  const number = codes.shift() ?? 7;
  if (number < 16) return number % 8;
  return number > 231 ? 7 : nearest([36, 6, 1].map((step) => Math.floor((number - 16) / step) % 6));
}

function apply(classes, sequence) {
  const codes = sequence.replace("::", ":").split(/[;:]/).map(Number);
  while (codes.length) {
    const code = codes.shift();
    const [tens, unit] = [Math.floor(code / 10), code % 10];
    const layer = { 3: "colour", 9: "colour", 4: "ground", 10: "ground" }[tens];
    if (code === 0) classes.clear();
    else if (SWITCHES[code]) classes.set(SWITCHES[code], `sgr-${SWITCHES[code]}`);
    else if (RESETS[code]) RESETS[code].forEach((name) => classes.delete(name));
    else if (layer) classes.set(layer, `sgr-${layer}-${unit === 8 ? extended(codes) : unit}`);
  }
}

export function coloured(text) {
  const classes = new Map();
  // texts and sequences take turns
  return text.split(COLOUR).flatMap((part, at) => {
    if (at % 2) apply(classes, part);
    if (at % 2 || !part) return [];
    return classes.size ? h("span", { class: [...classes.values()].join(" ") }, part) : part;
  });
}
