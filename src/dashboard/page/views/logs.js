// The live output of an app's containers.

import { replicaName } from "../lib/format.js";
import { LogReader } from "../lib/lines.js";
import { html, useMemo, useSettled, useState } from "../lib/ui.js";
import { Search, Select } from "../parts/basics.js";
import { Feed } from "../parts/feed.js";

/** Old lines to start with, divided among the replicas. */
const TAIL = 500;
/** The agent filters after it has taken the tail, so a search needs a longer one. */
const SEARCH_TAIL = 10_000;
const TYPING_MS = 400;
const COLOURS = 5;

/** Returns a regular expression for the agent that finds this text in any case. */
const literal = (text) => `(?i)${text.replace(/[\\.+*?()|[\]{}^$]/g, "\\$&")}`;

function colourOf({ service, index }) {
  return [...service].reduce((total, character) => total + character.codePointAt(0), index) % COLOURS;
}

const line = ({ replica, host, stderr, text }) => html`
  <b class="series-${colourOf(replica)}" title="on ${host}">${replicaName(replica)}</b>
  <span class=${stderr ? "stderr" : null}>${text}</span>`;

export function Logs({ app, detail, query }) {
  const linked = ["service", "index"].map((name) => query.get(name)).filter(Boolean).join("/");
  const [source, setSource] = useState(linked);
  const [typed, setTyped] = useState("");
  const search = useSettled(typed, TYPING_MS);
  const reader = useMemo(() => {
    const [service, index] = source.split("/");
    const nReplicas = index ? 1 : detail.replicas.filter((one) => !service || one.replica.service === service).length;
    return new LogReader({
      app,
      services: service ? [service] : [],
      index: index ? Number(index) : undefined,
      tail: Math.ceil((search ? SEARCH_TAIL : TAIL) / Math.max(1, nReplicas)),
      grep: search ? literal(search) : undefined,
    });
  }, [app, source, search]);

  const names = new Set([...detail.services.map((one) => one.service), linked].filter(Boolean));
  const options = [["", "All services"], ...[...names].map((name) => [name, name])];
  const controls = html`
    <${Select} label="Source" value=${source} options=${options} onChange=${setSource} />
    <${Search} label="Filter" value=${typed} onChange=${setTyped} />`;
  return html`<${Feed} title="Logs" what="lines" path="/v1/logs" reader=${reader} renderRow=${line} controls=${controls} />`;
}
