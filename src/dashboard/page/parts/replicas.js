// A table of replicas, with those that need attention first.

import { SLOW_MS, changesApp, seesCluster, useClusterPoll } from "../lib/cluster.js";
import { count, duration, replicaName } from "../lib/format.js";
import { replicaState, worstFirst } from "../lib/health.js";
import { href } from "../lib/route.js";
import { html } from "../lib/ui.js";
import { Badge, Table, Text } from "./basics.js";

const UNKNOWN_STATE = { tone: "warn", label: "unknown" };

const fullName = ({ replica }) => `${replica.app}/${replicaName(replica)}`;

function ToolLink({ replica, tab, text }) {
  const query = new URLSearchParams({ service: replica.service, index: replica.index });
  return html`<a href="${href("apps", replica.app, tab)}?${query}" aria-label="${text} of ${replica.app}/${replicaName(replica)}">${text}</a>`;
}

/** `onHost` lists the replicas of several apps on one host. */
export function Replicas({ me, label, replicas, onHost }) {
  // The frame keeps this up to date. The last report of a silent host says nothing about now.
  const silent = (useClusterPoll(me, "/v1/nodes", SLOW_MS).data ?? []).filter((host) => host.liveness !== "alive");
  const stateOf = (one) => (silent.some((host) => host.name === one.host) ? UNKNOWN_STATE : replicaState(one));
  const hostOf = ({ host }) => (host && seesCluster(me) ? html`<a href=${href("hosts", host)}>${host}</a>` : host);
  const columns = {
    Replica: (one) => (onHost ? html`<a href=${href("apps", one.replica.app)}>${fullName(one)}</a>` : replicaName(one.replica)),
    State: (one) => html`<${Badge} ...${stateOf(one)} />
      ${!one.current && one.container && html` <${Badge} tone="idle" label="old" />`}
      ${one.reason && html`<p class="hint"><${Text} text=${one.reason} /></p>`}`,
    Host: !onHost && hostOf,
    Image: (one) => one.image,
    Since: (one) => one.phase && `${duration(one.age_seconds)}${one.restarts ? `, ${count(one.restarts, "restart")}` : ""}`,
    Open: ({ replica, phase }) => html`<span class="links">
      <${ToolLink} replica=${replica} tab="logs" text="Logs" />
      ${phase === "running" && changesApp(me, replica.app) && html`<${ToolLink} replica=${replica} tab="shell" text="Shell" />`}
    </span>`,
  };
  const rows = worstFirst(replicas, (one) => stateOf(one).tone);
  return html`<div class="replicas"><${Table} label=${label} columns=${columns} rows=${rows} empty="No replicas" /></div>`;
}
