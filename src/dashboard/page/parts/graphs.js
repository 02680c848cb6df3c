// Graphs of resource usage over time, each with the same figures as text.

import { SLOW_MS } from "../lib/cluster.js";
import { UNKNOWN, bytes, clock, cores, number, sum } from "../lib/format.js";
import { usePoll } from "../lib/poll.js";
import { html, useMemo, useState } from "../lib/ui.js";
import { Card, Empty, Loaded, MissingHosts, Select, Table } from "./basics.js";

const METRICS = [
  { key: "cpu", title: "CPU", format: cores, smallest: 0.01 },
  { key: "memory", title: "Memory", format: bytes, smallest: 1024 ** 2 },
  { key: "requests", title: "Requests", format: (n) => (Number.isFinite(n) ? `${number(n)}/s` : UNKNOWN), smallest: 1 },
  { key: "connections", title: "Connections", format: number, smallest: 2 },
];
const PERIODS = [["900", "Last 15 minutes"], ["3600", "Last hour"], ["21600", "Last 6 hours"], ["86400", "Last day"]];
/** More lines cannot be told apart. The table lists all series. */
const LINES_MAX = 5;
const [WIDTH, HEIGHT] = [600, 100];

/** Shows the trends at `path`: the series called `only`, the `total` of all series, or else each of them. */
export function Graphs({ path, only, total }) {
  const [seconds, setSeconds] = useState("3600");
  const trends = usePoll(`${path}?seconds=${seconds}`, SLOW_MS / 2);
  const period = html`<${Select} label="Period" value=${seconds} options=${PERIODS} onChange=${setSeconds} />`;
  return html`<${Card} title=${path === "/v1/trends" ? "Usage of replicas" : "Usage"} actions=${period}>
    <${Loaded} from=${trends}>${(data) => html`
      <${MissingHosts} hosts=${data.missing.filter((host) => !only || host === only)} what="measurements" />
      <div class="graphs ${total || only ? "compact" : ""}">
        ${METRICS.map((metric) => html`<${Graph} metric=${metric} trends=${data} only=${only} total=${total} />`)}
      </div>`}
    <//>
  <//>`;
}

/** Adds up series point by point. A point that none of them has stays null. */
function added(series) {
  return (series[0]?.values ?? []).map((_, n) => {
    const known = series.map((one) => one.values[n]).filter(Number.isFinite);
    return known.length ? sum(known, (value) => value) : null;
  });
}

function summarized({ name, values }) {
  const known = values.filter(Number.isFinite);
  // The newest step may still be empty. Anything older is not the current value.
  const latest = values.slice(-3).findLast(Number.isFinite);
  return { name, values, latest, average: sum(known, (value) => value) / known.length, peak: Math.max(...known) };
}

/** Returns the next round number, in binary units for memory. */
function axisTop(peak, { key, smallest }) {
  const value = Math.max(peak, smallest);
  if (key === "memory") return 2 ** Math.ceil(Math.log2(value));
  const unit = 10 ** Math.floor(Math.log10(value));
  return unit * [1, 2, 4, 6, 8, 10].find((factor) => unit * factor >= value);
}

/** Returns the SVG paths of a line and of the area below it. Missing points leave gaps. */
function paths(values, top) {
  const runs = [];
  values.forEach((value, n) => {
    if (!Number.isFinite(value)) return;
    if (!Number.isFinite(values[n - 1])) runs.push([]);
    runs.at(-1).push([((n / Math.max(1, values.length - 1)) * WIDTH).toFixed(1), (HEIGHT * (1 - value / top)).toFixed(1)]);
  });
  return {
    line: runs.map((run) => `M${run.join("L")}h0`).join(""),
    area: runs.map((run) => `M${run[0][0]},${HEIGHT}L${run.join("L")}V${HEIGHT}z`).join(""),
  };
}

function prepare(trends, metric, only, total) {
  const chosen = trends.series.filter((one) => !only || one.name === only);
  const all = chosen.map((one) => summarized({ name: one.name, values: one[metric.key] })).filter((one) => one.peak >= 0);
  const whole = summarized({ name: "total", values: added(all) });
  const busiest = all.toSorted((a, b) => b.average - a.average).slice(0, LINES_MAX);
  const drawn = total ? [whole] : all.filter((one) => busiest.includes(one));
  const top = axisTop(Math.max(...drawn.map((one) => one.peak)), metric);
  // While there are enough colours, a series has the same one in every graph.
  const colourOf = (one, n) => (total || chosen.length > LINES_MAX ? n : chosen.findIndex(({ name }) => name === one.name));
  return { all, whole, top, lines: drawn.map((one, n) => ({ ...one, colour: colourOf(one, n), ...paths(one.values, top) })) };
}

function Graph({ metric, trends, only, total }) {
  const { all, whole, top, lines } = useMemo(() => prepare(trends, metric, only, total), [trends, metric, only, total]);
  const [pointed, setPointed] = useState(null);
  const { title, format } = metric;
  if (!all.length) return html`<div class="graph"><h3>${title}</h3><${Empty}>No measurements yet<//></div>`;
  const last = whole.values.length - 1;
  const timeOf = (n) => clock(trends.start + n * trends.step_seconds).slice(0, 5);
  const valueOf = (one) => format(pointed === null ? one.latest : one.values[pointed]);
  const point = (event) => {
    const box = event.currentTarget.getBoundingClientRect();
    setPointed(Math.round(Math.min(1, Math.max(0, (event.clientX - box.left) / box.width)) * last));
  };
  const summary = `${title}: now ${format(whole.latest)}, average ${format(whole.average)}, peak ${format(whole.peak)}`;
  const columns = {
    Name: (one) => one.name,
    Now: (one) => format(one.latest),
    Average: (one) => format(one.average),
    Peak: (one) => format(one.peak),
  };
  return html`<div class="graph">
    <h3>${title}</h3>
    <p class="figure">${valueOf(whole)} <small>${pointed === null ? "now" : `at ${timeOf(pointed)}`}</small></p>
    <p class="axis" aria-hidden="true">${format(top)}</p>
    <svg viewBox="0 0 ${WIDTH} ${HEIGHT}" preserveAspectRatio="none" role="img" aria-label=${summary}
      onPointerMove=${point} onPointerLeave=${() => setPointed(null)}>
      <path class="grid" d="M0,0H${WIDTH}M0,${HEIGHT / 2}H${WIDTH}M0,${HEIGHT}H${WIDTH}" />
      ${lines.map((one) => html`<g class="series-${one.colour}"><path class="area" d=${one.area} /><path d=${one.line} /></g>`)}
      ${pointed !== null && html`<path class="cursor" d="M${(pointed / Math.max(1, last)) * WIDTH},0V${HEIGHT}" />`}
    </svg>
    <p class="axis" aria-hidden="true">${[0, last / 2, last].map((n) => html`<span>${timeOf(n)}</span>`)}</p>
    ${!total && !only && html`<ul class="legend">
        ${lines.map((one) => html`<li><i class="series-${one.colour}" />${one.name} <span>${valueOf(one)}</span></li>`)}
        ${all.length > lines.length && html`<li>and ${all.length - lines.length} with less</li>`}
      </ul>
      <details><summary>${title} as a table</summary><${Table} label=${title} columns=${columns} rows=${all} /></details>`}
  </div>`;
}
