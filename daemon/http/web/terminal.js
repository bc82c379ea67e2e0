// The screen of an xterm, as far as shells, pagers and editors need it. Pure.

const SCROLLBACK = 1000;
const TOKEN = /\x1b\[([0-?]*)[ -/]*([@-~])|\x1b[\]P][^\x07\x1b]*(?:\x07|\x1b\\)|\x1b[()#].|\x1b(.)|[^]/gu;
/** The beginning of a sequence whose end has not arrived. Longer ones are printed. */
const UNFINISHED = /\x1b(\[[ -?]{0,64}|[\]P][^\x07\x1b]{0,512}\x1b?|[()#])?$/;
const PLAIN = {};
const BLANK = [" ", PLAIN];
/** What the numbers of `ESC [ m` set, besides colours. */
const EFFECTS = {
  1: { isBold: true }, 22: { isBold: false }, 4: { isUnderlined: true }, 24: { isUnderlined: false },
  7: { isInverse: true }, 27: { isInverse: false }, 39: { ink: null }, 49: { paper: null },
};

/** One of the 256 colours, in CSS. The first 16 are in style.css. */
function numberedColour(index) {
  if (index < 16) return `var(--terminal-${index})`;
  const cube = [36, 6, 1].map((weight) => Math.floor((index - 16) / weight) % 6);
  const levels = index < 232 ? cube.map((step) => step && 55 + 40 * step) : Array(3).fill(8 + 10 * (index - 232));
  return `rgb(${levels.join(" ")})`;
}

/** A look after `ESC [ numbers m`. */
function restyled(look, [...numbers]) {
  const extendedColour = () =>
    (numbers.shift() === 5 ? numberedColour(numbers.shift() ?? 0) : `rgb(${numbers.splice(0, 3).join(" ")})`);
  while (numbers.length) {
    const code = numbers.shift();
    const [tens, digit] = [Math.floor(code / 10), code % 10];
    const part = { 3: "ink", 4: "paper", 9: "ink", 10: "paper" }[tens];
    if (code === 0) look = PLAIN;
    else if (EFFECTS[code]) look = { ...look, ...EFFECTS[code] };
    else if (code === 38 || code === 48) look = { ...look, [part]: extendedColour() };
    else if (part && digit < 8) look = { ...look, [part]: numberedColour(tens < 9 ? digit : digit + 8) };
  }
  return look;
}

const fitted = (line, width) => Array.from({ length: width }, (_, x) => line[x] ?? BLANK);

export class Screen {
  /** Lines that have left the screen. A line is a list of [character, look]. */
  history = [];
  lines = [];
  x = 0;
  y = 0;
  hasCursorKeyMode = false;
  #look = PLAIN;
  #lastPrinted = " ";
  /** What a full-screen program has covered. */
  #covered = null;
  #inserts = false;
  #saved = [0, 0];
  #rest = "";

  /** `reply` sends text to the program. */
  constructor(width, height, reply) {
    Object.assign(this, { width, height, reply, top: 0, bottom: height - 1 });
    this.lines = this.#blank(height);
  }

  write(text) {
    text = this.#rest + text;
    this.#rest = UNFINISHED.exec(text)?.[0] ?? "";
    for (const [token, numbers, final, escape] of text.slice(0, text.length - this.#rest.length).matchAll(TOKEN)) {
      if (final) this.#sequence(numbers, final);
      else if (token >= " " && token !== "\x7f") this.#print(token);
      else this.#control(escape ?? token);
    }
  }

  /** Lines above the cursor go to the history if they may no longer fit. There they keep their length. */
  resize(width, height) {
    const surplus = width < this.width ? this.y : Math.max(0, this.y + 1 - height);
    this.lines.splice(0, surplus).forEach((line) => this.#remember(line));
    Object.assign(this, { width, height, top: 0, bottom: height - 1 });
    this.lines = Array.from({ length: height }, (_, y) => fitted(this.lines[y] ?? [], width));
    this.#move(this.x, this.y - surplus);
  }

  #remember(line) {
    if (!this.#covered && this.history.push(line) > SCROLLBACK) this.history.shift();
  }

  #cover(isCovered) {
    if (isCovered) {
      this.#covered ??= { lines: this.lines, x: this.x, y: this.y };
      this.lines = this.#blank(this.height);
    } else if (this.#covered) {
      Object.assign(this, this.#covered);
      this.#covered = null;
      this.resize(this.width, this.height);
    }
  }

  #blank(count) {
    return Array.from({ length: count }, () => Array(this.width).fill(BLANK));
  }

  #move(x, y) {
    [this.x, this.y] = [Math.max(0, Math.min(x, this.width - 1)), Math.max(0, Math.min(y, this.height - 1))];
  }

  /** Moves the lines from `from` to the bottom margin up or, for a negative count, down. */
  #scroll(from, count) {
    const size = Math.max(0, Math.min(Math.abs(count), this.bottom + 1 - from));
    const [gone, added] = count > 0 ? [from, this.bottom + 1 - size] : [this.bottom + 1 - size, from];
    this.lines.splice(gone, size);
    this.lines.splice(added, 0, ...this.#blank(size));
  }

  #print(character) {
    if (this.x >= this.width) this.#control("E");
    if (this.#inserts) this.#sequence("1", "@");
    this.lines[this.y][this.x++] = [character, this.#look];
    this.#lastPrinted = character;
  }

  #control(code) {
    if ("\rE".includes(code)) this.x = 0;
    if ("\nDE".includes(code)) {
      if (this.y !== this.bottom) return this.#move(this.x, this.y + 1);
      if (this.top === 0) this.#remember(this.lines[0]);
      this.#scroll(this.top, 1);
    } else if (code === "M") this.y === this.top ? this.#scroll(this.top, -1) : this.#move(this.x, this.y - 1);
    else if (code === "\b") this.#move(Math.min(this.x, this.width - 1) - 1, this.y);
    else if (code === "\t") this.#move((this.x | 7) + 1, this.y);
    else if (code === "7") this.#saved = [this.x, this.y];
    else if (code === "8") this.#move(...this.#saved);
  }

  #sequence(text, final) {
    const numbers = text.split(/[;:]/).map((each) => Math.min(parseInt(each) || 0, 9999));
    const [{ x, y, width }, [first, second], line] = [this, numbers, this.lines[this.y]];
    const count = first || 1;
    const moves = { A: [x, y - count], B: [x, y + count], C: [x + count, y], D: [x - count, y], G: [count - 1, y], H: [(second || 1) - 1, count - 1] };
    // erased cells get the current background
    const erased = this.#look.paper ? [" ", { paper: this.#look.paper }] : BLANK;
    if (text === "?1049" && "hl".includes(final)) this.#cover(final === "h");
    else if (moves[final]) this.#move(...moves[final]);
    else if (final === "d") this.#move(x, count - 1);
    else if (final === "X") line.fill(erased, x, x + count);
    else if (final === "b") for (let done = 0; done < Math.min(count, width); done++) this.#print(this.#lastPrinted);
    else if ("ST".includes(final)) this.#scroll(this.top, final === "S" ? count : -count);
    else if ("JK".includes(final)) {
      line.fill(erased, first ? 0 : x, first === 1 ? x + 1 : width);
      if (final === "J") this.lines.slice(first ? 0 : y + 1, first === 1 ? y : undefined).forEach((each) => each.fill(erased));
    } else if ("LM".includes(final)) this.#scroll(y, final === "M" ? count : -count);
    else if (final === "P") line.push(...line.splice(x, count).fill(BLANK));
    else if (final === "@") line.splice(x, 0, ...line.splice(Math.max(x, width - count)).fill(BLANK));
    else if (final === "m" && !/^[?>]/.test(text)) this.#look = restyled(this.#look, numbers);
    else if (final === "n" && first === 6) this.reply(`\x1b[${y + 1};${x + 1}R`);
    else if ("hl".includes(final) && text === "?1") this.hasCursorKeyMode = final === "h";
    else if ("hl".includes(final) && text === "4") this.#inserts = final === "h";
    else if (final === "r" && count < Math.min(second || this.height, this.height)) {
      [this.top, this.bottom] = [count - 1, Math.min(second || this.height, this.height) - 1];
      this.#move(0, 0);
    }
  }
}
