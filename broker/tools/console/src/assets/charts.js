// Time series charts. They are drawn by uPlot, which index.html loads as the global `uPlot`.

import { h } from "./dom.js";
import { formatByteRate, formatCompact, formatMillis, formatSize, formatTime } from "./format.js";

const AXIS_FONT = "11px system-ui, sans-serif";
const TIME_SPAN_MIN_MS = 60_000;
const TIME_STEPS_MS = [15, 30, 60, 120, 300, 600, 900, 1800, 3600].map((seconds) => seconds * 1000);
// Byte axes use powers of two, so that their labels are round in binary units.
const BYTE_STEPS = Array.from({ length: 60 }, (_, exponent) => 2 ** exponent);
const DURATION_STEPS_MS = [
  ...[0.01, 0.1, 1, 10, 100, 1000].flatMap((unit) => [unit, 2 * unit, 5 * unit]),
  ...TIME_STEPS_MS,
  ...[3, 6, 12, ...BYTE_STEPS.map((days) => 24 * days)].map((hours) => hours * 3_600_000),
];

/** @param {number} milliseconds */
const timeOfDay = (milliseconds) => formatTime(milliseconds).slice(11, 19);

/**
 * Returns the colour of a CSS variable in the current theme as "rgb(…)". A canvas cannot resolve variables.
 * @param {string} variable
 */
function resolveColor(variable) {
  const probe = document.body.appendChild(h("span", { hidden: true }));
  probe.style.color = `var(${variable})`;
  const { color } = getComputedStyle(probe);
  probe.remove();
  return color;
}

/**
 * Returns the indexes of the values between two gaps, which a line cannot show.
 * @param {uPlot} plot
 * @param {number} seriesIndex
 */
function isolatedPoints(plot, seriesIndex) {
  const values = plot.data[seriesIndex];
  /** @param {number} index */
  const isGap = (index) => (values[index] ?? null) === null;
  return [...values.keys()].filter((index) => !isGap(index) && isGap(index - 1) && isGap(index + 1));
}

/**
 * @param {{series: string[], format: Formatter, max?: number}} options
 * @param {(index?: number | null) => void} onCursor
 * @returns {Omit<uPlot.Options, "width" | "height">}
 */
function plotOptions({ series, format, max }, onCursor) {
  const [text, grid] = [resolveColor("--muted"), resolveColor("--border")];
  const axis = { stroke: text, font: AXIS_FONT, ticks: { show: false }, gap: 4 };
  /** @type {(label: string, index: number) => uPlot.Series} */
  const line = (label, index) => {
    const color = resolveColor(`--series-${index + 1}`);
    return {
      label,
      stroke: color,
      width: 1.5,
      fill: color.replace("rgb(", "rgba(").replace(")", ", 0.09)"),
      points: { show: false, filter: isolatedPoints, size: 4, fill: color },
    };
  };
  return {
    legend: { show: false },
    padding: [8, 24, 0, 0],
    cursor: { y: false, drag: { x: false, y: false }, sync: { key: "time" } },
    hooks: { setCursor: [(plot) => onCursor(plot.cursor.idx)] },
    scales: {
      x: { time: false, range: (_, first, last) => [Math.min(first, last - TIME_SPAN_MIN_MS), last] },
      y: { range: (_, __, highest) => [0, max ?? (highest > 0 ? highest * 1.1 : 1)] },
    },
    axes: [
      {
        ...axis,
        size: 22,
        space: 64,
        grid: { show: false },
        incrs: TIME_STEPS_MS,
        values: (_, times, __, ___, step) => times.map((time) => timeOfDay(time).slice(0, step < 60_000 ? 8 : 5)),
      },
      {
        ...axis,
        space: 28,
        grid: { stroke: grid, width: 1 },
        values: (_, values) => values.map((value) => format(value)),
        size: (_, labels) => 10 + 6.2 * Math.max(0, ...(labels ?? []).map((label) => label.length)),
        ...([formatSize, formatByteRate].includes(format) && { incrs: BYTE_STEPS }),
        ...(format === formatMillis && { incrs: DURATION_STEPS_MS }),
      },
    ],
    series: [{}, ...series.map(line)],
  };
}

/**
 * Returns a chart as `{element, setData}`. `series` holds one or two labels, and `max` fixes the top of the value axis.
 * `setData` takes the times in milliseconds and one array of values per series, in which null is a gap. It shows
 * `emptyText` if there are no values. The chart is released when `signal` is aborted.
 * @param {{title: string, series: string[], format?: Formatter, max?: number, hint?: string}} options
 * @param {AbortSignal} signal
 */
export function timeChart({ title, series, format = formatCompact, max, hint }, signal) {
  const cursorTime = h("span", { class: "muted" });
  const values = series.map(() => h("strong", {}));
  const message = h("div", { class: "muted" }, "Loading…");
  const area = h("div", { class: "plot", role: "img", "aria-label": `Chart: ${title}` }, message);
  const element = h(
    "figure",
    { class: "panel chart" },
    h(
      "figcaption",
      {},
      h("div", { class: "title", title: hint }, title, cursorTime),
      series.map((label, index) =>
        h("span", { class: "series" }, h("span", { class: "muted" }, `${label} `), values[index]),
      ),
    ),
    area,
  );
  /** @type {[number[], ...(number | null)[][]]} */
  let data = [[], ...series.map(() => [])];
  /** @type {uPlot | null} */
  let plot = null;

  // The legend shows the values under the cursor, or else the latest ones.
  /** @param {number | null} [cursorIndex] */
  const updateLegend = (cursorIndex) => {
    const index = cursorIndex ?? data[0].length - 1;
    cursorTime.textContent = index === cursorIndex && data[0][index] ? timeOfDay(data[0][index]) : "";
    for (const [seriesIndex, value] of values.entries()) value.replaceChildren(format(data[seriesIndex + 1][index]));
  };
  const release = () => {
    plot?.destroy();
    plot = null;
  };
  const draw = () => {
    const size = { width: area.clientWidth, height: area.clientHeight };
    if (!message.hidden || size.width === 0 || signal.aborted) return release();
    if (plot === null) plot = new uPlot({ ...size, ...plotOptions({ series, format, max }, updateLegend) }, data, area);
    else if (plot.width !== size.width) plot.setSize(size);
  };
  /**
   * @param {number[]} times
   * @param {(number | null)[][]} columns
   */
  const setData = (times, columns, emptyText = "No samples yet") => {
    data = [times, ...columns];
    message.textContent = emptyText;
    message.hidden = columns.some((column) => column.some((value) => value !== null));
    plot?.setData(data);
    draw();
    updateLegend(plot?.cursor.idx);
  };

  const observer = new ResizeObserver(draw);
  observer.observe(area);
  addEventListener(
    "themechange",
    () => {
      release();
      draw();
    },
    { signal },
  );
  signal.addEventListener("abort", () => {
    observer.disconnect();
    release();
  });
  return { element, setData };
}
