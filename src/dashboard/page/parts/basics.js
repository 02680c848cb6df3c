// Small components that all views use.

import { now } from "../lib/api.js";
import { useMe } from "../lib/cluster.js";
import { count, number, relative, sentence } from "../lib/format.js";
import { html, toast, useEffect, useId, useRef, useState } from "../lib/ui.js";

/** Rows that a table shows at first, and adds on request. */
const PAGE_ROWS = 50;

const ICONS = {
  overview: "M4 4h7v9H4zM15 4h5v5h-5zM15 13h5v7h-5zM4 17h7v3H4z",
  apps: "M12 3l8 4.5v9L12 21l-8-4.5v-9zM4 7.5l8 4.5 8-4.5M12 12v9",
  hosts: "M4 4h16v7H4zM4 13h16v7H4zM8 7.5h.01M8 16.5h.01",
  sites: "M12 3a9 9 0 100 18 9 9 0 000-18zM3 12h18M12 3c-5 5-5 13 0 18 5-5 5-13 0-18",
  storage: "M5 6c0-4 14-4 14 0S5 10 5 6v12c0 4 14 4 14 0V6M5 12c0 4 14 4 14 0",
  events: "M3 12h4l3-7 4 14 3-7h4",
  people: "M9 4a3.5 3.5 0 100 7 3.5 3.5 0 000-7zM2.5 20c0-7.5 13-7.5 13 0M16 4.3a3.5 3.5 0 010 6.4M18 14.7c2.2.8 3.5 2.6 3.5 5.3",
  good: "M12 3a9 9 0 100 18 9 9 0 000-18zM8 12.5l3 3 5-6",
  bad: "M12 3a9 9 0 100 18 9 9 0 000-18zM12 7.5V13M12 16.5h.01",
  warn: "M12 4L2.5 20h19zM12 10v4.5M12 17.2h.01",
  busy: "M20 12a8 8 0 11-2.5-5.8M18 2.5v4h-4",
  idle: "M12 3a9 9 0 100 18 9 9 0 000-18zM12 11v5.5M12 7.5h.01",
  theme: "M12 3a9 9 0 109 9 6.5 6.5 0 01-9-9z",
  folder: "M3 6h6l2 2h10v11H3z",
  file: "M6 3h8l4 4v14H6zM14 3v4h4",
  exit: "M10 4H5v16h5M15 8l4 4-4 4M19 12H9",
};

export const Icon = ({ name }) => html`<svg class="icon" viewBox="0 0 24 24" aria-hidden="true"><path d=${ICONS[name]} /></svg>`;

/** A message, with its `literals` set as code. */
export const Text = ({ text }) => text.split(/`([^`]*)`/).map((part, n) => (n % 2 ? html`<code>${part}</code>` : part));

export const Badge = ({ tone, label }) => html`<span class="badge ${tone}">${label}</span>`;

export const Empty = ({ children }) => html`<p class="empty">${children}</p>`;

export const Time = ({ at }) => html`<time title=${new Date(at * 1000).toLocaleString()}>${relative(at, now())}</time>`;

export const Notice = ({ tone, text, hint, role, children }) => html`<div class="notice ${tone}" role=${role}>
  <${Icon} name=${tone} />
  <div>
    ${text && html`<p><${Text} text=${sentence(text)} /></p>`}
    ${hint && html`<p class="hint"><${Text} text=${sentence(hint)} /></p>`}
    ${children}
  </div>
</div>`;

export const ErrorNotice = ({ error }) => html`<${Notice} tone="bad" role="alert" text=${error.message} hint=${error.hint} />`;

/** A command for a terminal, with a button that copies it. */
export function Command({ label, text }) {
  const copy = () => Promise.resolve().then(() => navigator.clipboard.writeText(text))
    .then(() => "copied", () => "the browser does not allow copying; select the text instead")
    .then((outcome) => toast.set({ text: outcome }));
  return html`<pre class="last-output">${text}</pre>
    <p class="summary"><button type="button" aria-label="Copy the ${label}" onClick=${copy}>Copy</button></p>`;
}

/** Names the hosts whose part of `what` is missing. */
export function MissingHosts({ hosts = [], what }) {
  if (!hosts.length) return null;
  const names = hosts.slice(0, 5).map((host) => `\`${host}\``).join(", ");
  const more = hosts.length > 5 ? ` and ${count(hosts.length - 5, "other host")}` : "";
  return html`<${Notice} tone="warn" text="No answer from ${names}${more}, so some ${what} may be missing." />`;
}

/** A view with its heading, which gets the focus so that screen readers announce it. */
export function Page({ title, parent, state, actions, children }) {
  const heading = useRef();
  useEffect(() => {
    document.title = `${title} · muster`;
    heading.current.focus({ preventScroll: true });
    scrollTo(0, 0);
  }, [title]);
  return html`<div class="page-head">
      <div class="title">
        ${parent && html`<a class="parent" href="#/${parent.toLowerCase()}">${parent}</a>`}
        <h1 ref=${heading} tabindex="-1">${title}</h1>
        ${state && html`<span role="status"><${Badge} ...${state} /></span>`}
      </div>
      <div class="actions">${actions}</div>
    </div>
    ${children}`;
}

export function Card({ title, state, actions, children }) {
  const id = useId();
  return html`<section class="card" aria-labelledby=${id}>
    <div class="card-head">
      <div class="title"><h2 id=${id}>${title}</h2>${state && html`<${Badge} ...${state} />`}</div>
      <div class="actions">${actions}</div>
    </div>
    ${children}
  </section>`;
}

/** Calls its child with the data of a polled resource, and says if that is missing or out of date. */
export function Loaded({ from: { data, error, at }, children }) {
  const outage = useMe().error;
  if (data === undefined) return error ? html`<${ErrorNotice} error=${error} />` : html`<${Empty}>Loading…<//>`;
  // The frame reports an outage once for the whole page.
  const stale = error && !outage && html`<${Notice} tone="warn" text="Last updated ${relative(at, now())}: ${error.message}" />`;
  return html`${stale}${children(data)}`;
}

/** `columns` maps titles to functions that render a cell. The first one names the row. */
export function Table({ label, columns, rows, rowKey, empty }) {
  const [limit, setLimit] = useState(PAGE_ROWS);
  if (!rows.length) return empty ? html`<${Empty}><${Text} text=${empty} /><//>` : null;
  const cells = Object.entries(columns).filter(([, cell]) => cell);
  return html`<table aria-label=${label}>
      <thead><tr>${cells.map(([title]) => html`<th scope="col">${title}</th>`)}</tr></thead>
      <tbody>
        ${rows.slice(0, limit).map((row, index) => html`<tr key=${rowKey?.(row) ?? index}>
          ${cells.map(([title, cell], n) => (n ? html`<td data-title=${title}>${cell(row)}</td>` : html`<th scope="row">${cell(row)}</th>`))}
        </tr>`)}
      </tbody>
    </table>
    ${rows.length > limit && html`<p class="more">
      Showing ${number(limit)} of ${number(rows.length)}
      <button onClick=${() => setLimit(limit + 4 * PAGE_ROWS)}>Show more</button>
    </p>`}`;
}

/** A bar with the same figure as text. `isLimit` warns when it is nearly full. */
export function Meter({ value, max, text, tone = "busy", isLimit }) {
  const share = max ? Math.min(1, value / max) : 0;
  return html`<span class="meter ${isLimit && share >= 0.9 ? "warn" : tone}">
    <span>${text}</span>
    <span class="track" aria-hidden="true"><span style=${{ width: `${100 * share}%` }} /></span>
  </span>`;
}

/** `facts` maps titles to values. Empty values are left out. */
export const Facts = ({ facts }) => html`<dl class="facts">
  ${Object.entries(facts).map(([title, value]) => (value ? html`<div><dt>${title}</dt><dd>${value}</dd></div>` : null))}
</dl>`;

export const Search = ({ label, value, onChange }) =>
  html`<input type="search" aria-label=${label} placeholder=${label} value=${value} onInput=${(event) => onChange(event.target.value)} />`;

/** `options` are pairs of a value and its text. */
export const Select = ({ label, value, options, onChange }) => html`<label class="field">
  ${label}
  <select value=${value} onChange=${(event) => onChange(event.target.value)}>
    ${options.map(([option, text]) => html`<option key=${option} value=${option}>${text}</option>`)}
  </select>
</label>`;

/** A text field. */
export const Field = ({ label, value, onChange, ...rest }) => html`<label class="field">${label}
  <input value=${value} autocapitalize="off" autocomplete="off" spellcheck=${false} ...${rest} onInput=${(event) => onChange(event.target.value)} />
</label>`;

export const Checkbox = ({ label, value, onChange }) => html`<label class="check">
  <input type="checkbox" checked=${value} onChange=${(event) => onChange(event.target.checked)} />${label}
</label>`;

/** `links` maps titles to addresses. */
export const Tabs = ({ label, links, current }) => html`<nav class="tabs" aria-label=${label}>
  ${Object.entries(links).map(([title, to]) => html`<a href=${to} aria-current=${title === current ? "page" : null}>${title}</a>`)}
</nav>`;
