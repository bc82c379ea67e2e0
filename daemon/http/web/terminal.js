// The screen of a VT102, which is enough for shells, pagers and editors. It has no colours. Pure.

const SCROLLBACK = 1000;
const TOKEN = /\x1b\[([0-?]*)[ -/]*([@-~])|\x1b\][^\x07\x1b]*(?:\x07|\x1b\\)|\x1b[()#].|\x1b(.)|[^]/gu;
/** The beginning of a sequence whose end has not arrived. Longer ones are printed. */
const UNFINISHED = /\x1b(\[[ -?]{0,64}|\][^\x07\x1b]{0,512}\x1b?|[()#])?$/;
const BLANK = [" ", false];

export class Screen {
  /** Lines that have left the screen. A line is a list of [character, is inverse]. */
  history = [];
  lines = [];
  x = 0;
  y = 0;
  hasCursorKeyMode = false;
  #isInverse = false;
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
    this.lines[this.y][this.x++] = [character, this.#isInverse];
  }

  #control(code) {
    if ("\rE".includes(code)) this.x = 0;
    if ("\nDE".includes(code)) {
      if (this.y !== this.bottom) return this.#move(this.x, this.y + 1);
      if (this.top === 0 && this.history.push(this.lines[0]) > SCROLLBACK) this.history.shift();
      this.#scroll(this.top, 1);
    } else if (code === "M") this.y === this.top ? this.#scroll(this.top, -1) : this.#move(this.x, this.y - 1);
    else if (code === "\b") this.#move(Math.min(this.x, this.width - 1) - 1, this.y);
    else if (code === "\t") this.#move((this.x | 7) + 1, this.y);
    else if (code === "7") this.#saved = [this.x, this.y];
    else if (code === "8") this.#move(...this.#saved);
  }

  #sequence(text, final) {
    const numbers = text.split(";").map((each) => Math.min(parseInt(each) || 0, 9999));
    const [{ x, y, width }, [first, second], line] = [this, numbers, this.lines[this.y]];
    const count = first || 1;
    const moves = { A: [x, y - count], B: [x, y + count], C: [x + count, y], D: [x - count, y], G: [count - 1, y], H: [(second || 1) - 1, count - 1] };
    if (moves[final]) this.#move(...moves[final]);
    else if ("JK".includes(final)) {
      line.fill(BLANK, first ? 0 : x, first === 1 ? x + 1 : width);
      if (final === "J") this.lines.slice(first ? 0 : y + 1, first === 1 ? y : undefined).forEach((each) => each.fill(BLANK));
    } else if ("LM".includes(final)) this.#scroll(y, final === "M" ? count : -count);
    else if (final === "P") line.push(...line.splice(x, count).fill(BLANK));
    else if (final === "@") line.splice(x, 0, ...line.splice(Math.max(x, width - count)).fill(BLANK));
    else if (final === "m") this.#isInverse = numbers.findLast((each) => [0, 7, 27].includes(each)) === 7;
    else if (final === "n" && first === 6) this.reply(`\x1b[${y + 1};${x + 1}R`);
    else if ("hl".includes(final) && text === "?1") this.hasCursorKeyMode = final === "h";
    else if ("hl".includes(final) && text === "4") this.#inserts = final === "h";
    else if (final === "r" && count < Math.min(second || this.height, this.height)) {
      [this.top, this.bottom] = [count - 1, Math.min(second || this.height, this.height) - 1];
      this.#move(0, 0);
    }
  }
}
