// A live line chart. Its legend shows the latest values, or those under the pointer.

/* global uPlot */

import { card, facts, h, update } from "./dom.js";
import { clock } from "./format.js";

/** @typedef {import("./samples.js").Sample} Sample */
/**
 * @typedef {object} ChartSpec
 * @property {string} title
 * @property {Record<string, string>} series the label for each key of a sample
 * @property {(value: number) => string} format
 * @property {number[]} [steps] the allowed distances between grid lines
 */

const HEIGHT = 130;
const MIN_SECONDS = 60;

/** The colour is looked up for each drawing, because the colour scheme can change. @param {string} name */
const colour = (name) => () => getComputedStyle(document.documentElement).getPropertyValue(name);

/** @param {ChartSpec} spec @param {() => void} onPointer @returns {import("uplot").Options} */
function options({ series, format, steps }, onPointer) {
  const axis = { stroke: colour("--soft"), font: "11px system-ui, sans-serif", ticks: { show: false } };
  return {
    width: 300,
    height: HEIGHT,
    padding: [8, 26, 0, 0],
    legend: { show: false },
    cursor: { y: false, drag: { x: false } },
    hooks: { setCursor: [onPointer] },
    scales: {
      x: {
        range({ data: [times] }) {
          const last = times[times.length - 1];
          return [Math.min(times[0], last - MIN_SECONDS), last];
        },
      },
      y: { range: (_plot, _min, max) => [0, Math.max(1, max) * 1.15] },
    },
    axes: [
      { ...axis, size: 22, space: 90, grid: { show: false }, values: (_, ticks) => ticks.map((tick) => clock(tick * 1000)) },
      {
        ...axis,
        ...(steps && { incrs: steps }),
        size: 58,
        space: 22,
        grid: { stroke: colour("--line"), width: 1 },
        values: (_, ticks) => ticks.map(format),
      },
    ],
    series: [{}, ...Object.keys(series).map((_, index) => ({
      stroke: colour(`--series-${index}`),
      fill: index === 0 ? colour("--series-fill") : undefined,
      width: 2,
      dash: index === 0 ? [] : [6, 3],
      points: { show: false, filter: isolatedPoints },
    }))],
  };
}

/** A value without neighbours has no line, so it is drawn as a point. @param {import("uplot")} plot @param {number} series */
function isolatedPoints(plot, series) {
  const values = [...plot.data[series]];
  return [...values.keys()].filter((at) => values[at] != null && values[at - 1] == null && values[at + 1] == null);
}

/** @param {ChartSpec} spec @param {AbortSignal} signal */
export function chart(spec, signal) {
  const legend = h("div");
  const canvas = h("div", { class: "plot", role: "img", "aria-label": `${spec.title} over time` });
  const plot = new uPlot(options(spec, showLegend), undefined, canvas);
  const resizes = new ResizeObserver(() => plot.setSize({ width: canvas.clientWidth, height: HEIGHT }));
  resizes.observe(canvas);
  signal.addEventListener("abort", () => {
    resizes.disconnect();
    plot.destroy();
  });

  function showLegend() {
    const at = plot.cursor.idx ?? plot.data[0].length - 1;
    update(legend, facts("figures legend", Object.values(spec.series).map((label, index) => {
      const value = plot.data[index + 1][at];
      return [label, value == null ? "–" : spec.format(value)];
    })));
  }

  /** @param {Sample[]} samples */
  function draw(samples) {
    const lines = Object.keys(spec.series).map((key) => samples.map((sample) => sample[key] ?? null));
    plot.setData([samples.map(({ time }) => time), ...lines]);
    showLegend();
  }
  return { element: card(spec.title, legend, canvas), draw };
}
