// Numbers, sizes and times as people read them.

export const number = (value) => (value ?? 0).toLocaleString("en-US");
export const plural = (count, noun) => `${number(count)} ${noun}${count === 1 ? "" : "s"}`;
export const short = (id) => id.slice(0, 8);
export const sum = (values) => values.reduce((total, each) => total + each, 0);
export const sentence = (text) => text.charAt(0).toUpperCase() + text.slice(1);
export const MIB = 2 ** 20;

export function bytes(count) {
  const power = Math.min(4, Math.floor(Math.log2(Math.max(count, 1)) / 10));
  const value = count / 1024 ** power;
  return `${+value.toFixed(value < 100 ? 1 : 0)} ${["B", "KiB", "MiB", "GiB", "TiB"][power]}`;
}

export const megahertz = (value) => `${number(Math.round(value))} MHz`;

/** The API has times as nanoseconds and as text. */
export const date = (time) => new Date(typeof time === "number" ? time / 1e6 : time);

export function relative(time) {
  const seconds = (Date.now() - date(time)) / 1000;
  const [size, unit] = [[86400, "d"], [3600, "h"], [60, "min"]].find(([each]) => Math.abs(seconds) >= each) ?? [1, "s"];
  const span = `${Math.floor(Math.abs(seconds) / size)} ${unit}`;
  return Math.abs(seconds) < 5 ? "just now" : seconds > 0 ? `${span} ago` : `in ${span}`;
}

// the agent fills this in
const SEVERITY_OF = new Map([]);

/** The class that gives a status its colour. */
export const tone = (status) => SEVERITY_OF.get(status) ?? "quiet";
