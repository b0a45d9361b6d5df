// Shows the differences between two texts, line by line.

import { count } from "./text.js";
import { h } from "./ui.js";

/** @typedef {{sign: " " | "+" | "-", lines: string[]}} Run */
/** @typedef {{x: number, y: number, run: Run, previous?: Path}} Path Runs that cover `x` old and `y` new lines. */

/** The search is quadratic in the number of edits. Beyond this, the whole text is shown as replaced. */
const MAX_EDITS = 1_000;
const CONTEXT_LINES = 5;

/**
 * Appending to a JSON list adds a comma to the previous line, which is not worth showing.
 * @param {string} line
 */
const withoutComma = (line) => line.replace(/,$/, "");

/** @param {Path} end */
function runsOf(end) {
  /** @type {Run[]} */
  const runs = [];
  for (let path = /** @type {Path | undefined} */ (end); path; path = path.previous) runs.push(path.run);
  return runs.toReversed();
}

/**
 * Finds a shortest edit script with Myers's algorithm.
 * @param {string[]} before
 * @param {string[]} after
 * @returns {Run[]}
 */
function editScript(before, after) {
  const [old, next] = [before.map(withoutComma), after.map(withoutComma)];
  /** @type {(path: Path) => Path} */
  const skipEqual = (path) => {
    let { x, y } = path;
    while (x < old.length && old[x] === next[y]) [x, y] = [x + 1, y + 1];
    return x === path.x ? path : { x, y, run: { sign: " ", lines: after.slice(path.y, y) }, previous: path };
  };
  /** @type {(path: Path) => Path} */
  const add = (path) => ({ x: path.x, y: path.y + 1, run: { sign: "+", lines: [after[path.y]] }, previous: path });
  /** @type {(path: Path) => Path} */
  const remove = (path) => ({ x: path.x + 1, y: path.y, run: { sign: "-", lines: [before[path.x]] }, previous: path });

  // The longest path for each number of removed lines.
  let paths = [skipEqual({ x: 0, y: 0, run: { sign: " ", lines: [] } })];
  while (paths.length <= MAX_EDITS) {
    const end = paths.find(({ x, y }) => x === old.length && y === next.length);
    if (end) return runsOf(end);
    const shorter = paths;
    paths = Array.from({ length: shorter.length + 1 }, (_, removed) => {
      const [fewer, same] = [shorter[removed - 1], shorter[removed]];
      return skipEqual(!fewer || same?.x > fewer.x ? add(same) : remove(fewer));
    });
  }
  return [
    { sign: "-", lines: before },
    { sign: "+", lines: after },
  ];
}

/** @param {Run} run */
function runView({ sign, lines }) {
  /** @param {string[]} part */
  const text = (part) => part.map((line) => `${sign} ${line}\n`).join("");
  if (sign !== " ") return h(sign === "+" ? "ins" : "del", {}, text(lines));
  const hidden = lines.length - 2 * CONTEXT_LINES;
  if (hidden < CONTEXT_LINES) return text(lines);
  const gap = h("small", {}, `… ${count(hidden, "unchanged line")}\n`);
  return [text(lines.slice(0, CONTEXT_LINES)), gap, text(lines.slice(-CONTEXT_LINES))];
}

/**
 * @param {string} before
 * @param {string} after
 */
export function diff(before, after) {
  if (before === after) return h("p", {}, "No differences.");
  return h("pre", { tabindex: 0 }, editScript(before.split("\n"), after.split("\n")).map(runView));
}
