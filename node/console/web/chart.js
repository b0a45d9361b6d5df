// A time series with axes. The labels are HTML, so they do not stretch with the plot.

import { time } from "./text.js";
import { h, svg } from "./ui.js";

/** @typedef {[at: number, value: number]} Point */

/**
 * The top of the y axis: a round number whose half is an integer.
 * @param {number} peak
 */
function axisTop(peak) {
  const power = 10 ** Math.floor(Math.log10(Math.max(peak, 1)));
  return power * ([2, 4, 6, 8].find((step) => step * power > peak) ?? 10);
}

/**
 * @param {string} label
 * @param {Point[]} points Oldest first.
 * @param {(value: number) => string} format
 */
export function chart(label, points, format) {
  const title = h("strong", {}, label);
  if (points.length < 2) return h("figure", {}, h("figcaption", {}, title, ": collecting samples…"));
  const [[start], [end, latest]] = [points[0], points[points.length - 1]];
  const span = Math.max(end - start, 1);
  const peak = Math.max(...points.map(([, value]) => value));
  const top = axisTop(peak);
  const line = points.map(([at, value]) => `${((at - start) / span) * 100},${100 - (value / top) * 100}`).join(" ");
  const summary = `: ${format(latest)} now, peak ${format(peak)}`;
  /** @param {number} at */
  const clock = (at) => h("span", {}, time(at).slice(11, span > 600_000 ? 16 : 19));
  return h(
    "figure",
    {},
    h("figcaption", {}, title, summary),
    h("div", { class: "y-axis" }, [top, top / 2, 0].map((value) => h("span", {}, format(value)))),
    svg(
      "svg",
      { viewBox: "0 0 100 100", preserveAspectRatio: "none", role: "img", "aria-label": label + summary },
      svg("path", { d: "M0 0H100M0 50H100M0 0V100H100" }),
      svg("polygon", { points: `0,100 ${line} 100,100` }),
      svg("polyline", { points: line }),
    ),
    h("div", { class: "x-axis" }, [start, start + span / 2, end].map(clock)),
  );
}
