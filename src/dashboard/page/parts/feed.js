// A list of log lines or events. A live one follows the end until the person pauses it or scrolls up.

import { useMe } from "../lib/cluster.js";
import { clock, count } from "../lib/format.js";
import { ROWS_MAX } from "../lib/lines.js";
import { follow, readOnce } from "../lib/stream.js";
import { html, useEffect, useLayoutEffect, useRef, useShared, useState, visible } from "../lib/ui.js";
import { Card, Empty, ErrorNotice, MissingHosts } from "./basics.js";

const FLUSH_MS = 250;
/** Distance from the end, in pixels, that counts as having scrolled up. */
const SLACK = 40;

const STATES = {
  connecting: { tone: "idle", label: "connecting" },
  live: { tone: "good", label: "live" },
  ended: { tone: "idle", label: "no running source" },
  retrying: { tone: "warn", label: "reconnecting" },
  failed: { tone: "bad", label: "stopped" },
  paused: { tone: "idle", label: "paused" },
  loading: { tone: "busy", label: "loading" },
};

const day = (at) => new Date(at * 1000).toLocaleDateString();

/** Renders a row once, since rows never change. */
function rendered(row, renderRow, withDay) {
  row.node ??= row.skipped
    ? html`<div key=${row.key} class="skipped">${count(row.skipped, "line")} skipped</div>`
    : html`<div key=${row.key}><time title=${day(row.at)}>${withDay && `${day(row.at)} `}${clock(row.at)}</time>${renderRow(row)}</div>`;
  return row.node;
}

/**
 * `reader` is from lib/lines.js, or null while there is nothing to read. `what` names the rows in messages. `controls`
 * are beside the title, and `children` above the rows.
 */
export function Feed({ title, what, path, reader, renderRow, controls, children }) {
  const isLive = Boolean(reader) && !reader.isFinite;
  const box = useRef();
  const [rows, setRows] = useState([]);
  const [status, setStatus] = useState({ state: "connecting" });
  const [paused, setPaused] = useState(false);
  const isVisible = useShared(visible);
  // A stream from a host that lost power stays open and silent, so it is reopened when an outage starts or ends.
  const outage = Boolean(useMe().error);

  useEffect(() => {
    setRows([]);
    setPaused(false);
  }, [reader]);
  useEffect(() => {
    if (isLive) return undefined;
    setStatus({ state: reader && "loading" });
    if (!reader) return undefined;
    return readOnce(path, reader, (next) => {
      setStatus(next);
      if (next.state === "loaded") setRows(reader.lastRows());
    });
  }, [reader]);
  useEffect(() => {
    if (!isLive || !isVisible) return undefined;
    setStatus({ state: "connecting" });
    const stop = follow(path, reader, setStatus);
    return () => {
      stop();
      reader.suspend();
    };
  }, [reader, isVisible, outage]);
  useEffect(() => {
    if (!isLive || paused || !isVisible) return undefined;
    const timer = setInterval(() => reader.rows.flush(FLUSH_MS / 1000) && setRows(reader.rows.shown), FLUSH_MS);
    return () => clearInterval(timer);
  }, [reader, paused, isVisible]);
  useLayoutEffect(() => {
    if (!paused) box.current.scrollTop = box.current.scrollHeight;
  }, [rows, paused]);

  const onScroll = ({ currentTarget: list }) => {
    if (list.scrollHeight - list.scrollTop - list.clientHeight > SLACK) setPaused(true);
  };
  const state = STATES[paused && status.state === "live" ? "paused" : status.state];
  const actions = html`${controls}${isLive && html`<button onClick=${() => setPaused(!paused)}>${paused ? "Resume" : "Pause"}</button>`}`;
  const empty = isLive ? `No ${what} yet` : { loading: "Loading…", loaded: `No ${what} found` }[status.state];
  return html`<${Card} title=${title} state=${state} actions=${actions}>
    ${children}
    ${status.state === "failed" && html`<${ErrorNotice} error=${status.error} />`}
    <${MissingHosts} hosts=${status.missing?.map((one) => one.host)} what=${what} />
    <div class="feed" ref=${box} role="log" aria-live="off" aria-label=${title} tabindex="0" onScroll=${onScroll}>
      ${rows.map((row) => rendered(row, renderRow, !isLive))}
    </div>
    ${!rows.length && empty && html`<${Empty}>${empty}<//>`}
    ${rows.length >= ROWS_MAX && html`<p class="more">Only the last ${count(ROWS_MAX, "line")} are shown here.</p>`}
  <//>`;
}
