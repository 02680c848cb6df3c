// The output of an app's containers: live, or from a time range, which includes containers that were removed.

import { now } from "../lib/api.js";
import { count, replicaName } from "../lib/format.js";
import { LogReader, PastLogReader } from "../lib/lines.js";
import { downloadLogs } from "../lib/logfile.js";
import { html, toast, useEffect, useMemo, useSettled, useState } from "../lib/ui.js";
import { ErrorNotice, Field, Notice, Search, Select } from "../parts/basics.js";
import { Feed } from "../parts/feed.js";

/** Old lines to start with, divided among the replicas. */
const TAIL = 500;
/** The agent filters after it has taken the tail, so a search needs a longer one. */
const SEARCH_TAIL = 10_000;
const TYPING_MS = 400;
const COLOURS = 5;
const HOUR = 3600;
/** Numbers are seconds before now. */
const TIMES = [["live", "Live"], [HOUR, "Last hour"], [24 * HOUR, "Last 24 hours"], [7 * 24 * HOUR, "Last 7 days"], ["range", "Custom"]];

/** Returns a regular expression for the agent that finds this text in any case. */
const literal = (text) => `(?i)${text.replace(/[\\.+*?()|[\]{}^$]/g, "\\$&")}`;

function colourOf({ service, index }) {
  return [...service].reduce((total, character) => total + character.codePointAt(0), index) % COLOURS;
}

const line = ({ replica, host, container, stderr, text }) => html`
  <b class="series-${colourOf(replica)}" title="container ${container} on ${host}">${replicaName(replica)}</b>
  <span class=${stderr ? "stderr" : null}>${text}</span>`;

/** Returns the value of a `datetime-local` field. */
function localMinute(seconds) {
  const offset = 60 * new Date(seconds * 1000).getTimezoneOffset();
  return new Date((seconds - offset) * 1000).toISOString().slice(0, 16);
}

/** Returns `{since, until}` in seconds since 1970, either of which may be undefined, or `{problem}`. */
function rangeOf(time, { from, to }) {
  if (time === "live") return {};
  if (time !== "range") return { since: Math.floor(now()) - Number(time) };
  const seconds = (text) => (text ? Math.max(0, Date.parse(text) / 1000) : undefined);
  // The last minute is included.
  const [since, until] = [seconds(from), to ? seconds(to) + 60 : undefined];
  if (Number.isNaN(since) || Number.isNaN(until)) return { problem: "Enter a year with four digits." };
  return since >= until ? { problem: "The start is after the end." } : { since, until };
}

export function Logs({ app, detail, query }) {
  const linked = ["service", "index"].map((name) => query.get(name)).filter(Boolean).join("/");
  const [source, setSource] = useState(linked);
  const [time, setTime] = useState("live");
  const [ends, setEnds] = useState(() => ({ from: localMinute(now() - HOUR), to: "" }));
  const [typed, setTyped] = useState("");
  const [round, setRound] = useState(0);
  const search = useSettled(typed, TYPING_MS);
  const settledEnds = useSettled(ends, TYPING_MS);
  const [service, index] = source.split("/");
  const replicas = { app, services: service ? [service] : [], index: index ? Number(index) : undefined };
  const reader = useMemo(() => {
    const { since, until, problem } = rangeOf(time, settledEnds);
    const grep = search ? literal(search) : undefined;
    if (time !== "live") return problem ? null : new PastLogReader({ ...replicas, since, grep }, until);
    const nReplicas = index ? 1 : detail.replicas.filter((one) => !service || one.replica.service === service).length;
    return new LogReader({ ...replicas, grep, tail: Math.ceil((search ? SEARCH_TAIL : TAIL) / Math.max(1, nReplicas)) });
  }, [app, source, search, time, settledEnds, round]);

  const { since, until, problem } = rangeOf(time, ends);
  const download = useDownload({ query: { ...replicas, since }, until, search: typed });
  const names = new Set([...detail.services.map((one) => one.service), linked].filter(Boolean));
  const options = [["", "All services"], ...[...names].map((name) => [name, name])];
  const end = (label, name) => html`<${Field} label=${label} type="datetime-local" value=${ends[name]}
    onChange=${(value) => setEnds({ ...ends, [name]: value })} />`;
  const controls = html`
    <button disabled=${Boolean(problem)} onClick=${download.toggle}>${download.isBusy ? "Cancel download" : "Download"}</button>
    ${time !== "live" && html`<button disabled=${Boolean(problem)} onClick=${() => setRound(round + 1)}>Refresh</button>`}`;
  return html`<${Feed} title="Logs" what="lines" path="/v1/logs" reader=${reader} renderRow=${line} controls=${controls}>
      <div class="filters">
        <${Select} label="Source" value=${source} options=${options} onChange=${setSource} />
        <${Select} label="Time" value=${time} options=${TIMES} onChange=${setTime} />
        <${Search} label="Filter" value=${typed} onChange=${setTyped} />
        ${time === "range" && html`<div class="range">${end("From", "from")}${end("To", "to")}</div>`}
      </div>
      ${problem && html`<${Notice} tone="bad" role="alert" text=${problem} />`}
      ${download.notice}
    <//>
    <p class="hint">${time === "live" ? "Choose a time to include earlier containers." : "Includes earlier containers, as far as hosts still keep their output."}</p>`;
}

/** Returns `{toggle, isBusy, notice}`. `toggle` starts or cancels the download of `selection`. */
function useDownload(selection) {
  const [control, setControl] = useState(null);
  const [notice, setNotice] = useState(null);
  useEffect(() => () => control?.abort(), [control]);
  const start = async () => {
    const own = new AbortController();
    setControl(own);
    setNotice(null);
    try {
      const { name, nLines, missing } = await downloadLogs(selection, own.signal);
      const text = nLines ? `saved ${count(nLines, "line")} as \`${name}\`` : "no lines found, so nothing was saved";
      const hint = `no answer from ${missing.map((host) => `\`${host}\``).join(", ")}, so lines may be missing`;
      if (missing.length) setNotice(html`<${Notice} tone="warn" role="alert" text=${text} hint=${hint} />`);
      else toast.set({ text });
    } catch (error) {
      if (!own.signal.aborted) setNotice(html`<${ErrorNotice} error=${error} />`);
    }
    setControl((current) => (current === own ? null : current));
  };
  return { toggle: control ? () => setControl(null) : start, isBusy: Boolean(control), notice };
}
