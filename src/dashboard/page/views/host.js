// One host with its replicas. Drains and activates it.

import { post } from "../lib/api.js";
import { NORMAL_MS, changesCluster } from "../lib/cluster.js";
import { replicaName } from "../lib/format.js";
import { hostProblems, hostState } from "../lib/health.js";
import { usePoll } from "../lib/poll.js";
import { html, useState } from "../lib/ui.js";
import { Card, Facts, Loaded, Notice, Page } from "../parts/basics.js";
import { Graphs } from "../parts/graphs.js";
import { PlanDialog, storedOn } from "../parts/plan.js";
import { Replicas } from "../parts/replicas.js";
import { WhatIf } from "../parts/whatif.js";
import { reservedCpu, reservedMemory } from "./hosts.js";

const VERBS = { drain: "Drain", active: "Activate" };

const literal = (replica) => `\`${replica.app}/${replicaName(replica)}\``;
const staying = ({ replica, reason, hint }) => ({ severity: "warning", message: `${literal(replica)} stays: ${reason}`, hint });

export function Host({ me, name }) {
  const polled = usePoll(`/v1/nodes/${encodeURIComponent(name)}`, NORMAL_MS);
  const [availability, setAvailability] = useState(null);
  const host = polled.data?.node;
  const opposite = host?.availability === "drain" ? "active" : "drain";
  const actions = host && changesCluster(me) && html`<button onClick=${() => setAvailability(opposite)}>${VERBS[opposite]}</button>`;
  return html`<${Page} title=${name} parent="Hosts" state=${host && hostState(host)} actions=${actions}>
    <${Loaded} from=${polled}>${({ replicas, stays }) => html`
      ${hostProblems(host).map(({ tone, title, text }) => html`<${Notice} tone=${tone} text=${title} hint=${text} />`)}
      ${stays.map(staying).map(({ message, hint }) => html`<${Notice} tone="warn" text=${message} hint=${hint} />`)}
      <${Card} title="Details"><${Facts} facts=${facts(host)} /><//>
      <${Card} title=${host.liveness === "alive" ? "Replicas" : "Last known replicas"}>
        <${Replicas} me=${me} label="Replicas" replicas=${replicas} onHost />
      <//>
      ${host.liveness !== "dead" && html`<${WhatIf} name=${name} />`}
      <${Graphs} path="/v1/trends" only=${host.name} />`}
    <//>
    ${availability && html`<${Availability} name=${name} availability=${availability} onClose=${() => setAvailability(null)} />`}
  <//>`;
}

const facts = (host) => ({
  "CPU reserved": reservedCpu(host),
  "Memory reserved": reservedMemory(host),
  Address: host.address,
  Zone: host.zone,
  Platform: host.platform,
  muster: host.agent_version,
  Docker: host.engine_version,
  Labels: Object.entries(host.labels).map((label) => label.join("=")).join(", "),
});

function Availability({ name, availability, onClose }) {
  const change = { host: name, availability };
  const plan = async () => {
    const { changes, stays, loses_data: losing = [] } = await post("/v1/nodes/plan", change);
    const loss = (replica) => ({ severity: "warning", message: `${literal(replica)} loses the data in its anonymous volumes` });
    return { changes, problems: [...losing.map(loss), ...stays.map(staying)] };
  };
  const apply = async () => {
    const result = await post("/v1/nodes/change", change);
    const state = availability === "drain" ? "is being drained" : "accepts replicas";
    return `\`${name}\` ${state}${result.changed ? `; the change is ${storedOn(result)}` : " already"}`;
  };
  const verb = VERBS[availability];
  return html`<${PlanDialog} title="${verb} ${name}" confirm=${verb} plan=${plan} apply=${apply} onClose=${onClose} />`;
}
