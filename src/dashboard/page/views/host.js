// One host with its usage and replicas. Drains, activates and reboots it.

import { ApiError, get, post } from "../lib/api.js";
import { NORMAL_MS, SLOW_MS, changesCluster } from "../lib/cluster.js";
import { bytes, cores, count, number, replicaName } from "../lib/format.js";
import { hostProblems, hostState } from "../lib/health.js";
import { usePoll } from "../lib/poll.js";
import { html, useState } from "../lib/ui.js";
import { Card, Empty, Facts, Loaded, Notice, Page } from "../parts/basics.js";
import { Graphs } from "../parts/graphs.js";
import { PlanDialog, storedOn } from "../parts/plan.js";
import { Replicas } from "../parts/replicas.js";
import { WhatIf } from "../parts/whatif.js";
import { bytesMeter, cpuMeter, useUsage } from "./hosts.js";

const VERBS = { drain: "Drain", active: "Activate" };

const isUp = (host) => host.liveness !== "dead" && !host.boot?.shutting_down;
const literal = (replica) => `\`${replica.app}/${replicaName(replica)}\``;
const staying = ({ replica, reason, hint }) => ({ severity: "warning", message: `${literal(replica)} stays: ${reason}`, hint });

export function Host({ me, name }) {
  const polled = usePoll(`/v1/nodes/${encodeURIComponent(name)}`, NORMAL_MS);
  const [availability, setAvailability] = useState(null);
  const [rebooting, setRebooting] = useState(false);
  const withUsage = useUsage();
  const hosts = usePoll("/v1/nodes", SLOW_MS).data ?? [];
  const host = polled.data?.node;
  const opposite = host?.availability === "drain" ? "active" : "drain";
  const actions = host && changesCluster(me) && html`
    <button onClick=${() => setAvailability(opposite)}>${VERBS[opposite]}</button>
    <button disabled=${!isUp(host)} onClick=${() => setRebooting(true)}>Reboot</button>`;
  return html`<${Page} title=${name} parent="Hosts" state=${host && hostState(host)} actions=${actions}>
    <${Loaded} from=${polled}>${({ replicas, stays }) => html`
      ${hostProblems(host).map(({ tone, title, text }) => html`<${Notice} tone=${tone} text=${title} hint=${text} />`)}
      ${stays.map(staying).map(({ message, hint }) => html`<${Notice} tone="warn" text=${message} hint=${hint} />`)}
      ${isUp(host) && host.boot?.reboot_required && html`<${Notice} tone="idle" text="a system update needs a reboot" />`}
      <${Card} title="Whole machine"><${Machine} host=${withUsage(host)} /><//>
      <${Card} title="Details"><${Facts} facts=${facts(host, hosts)} /><//>
      <${Card} title=${host.liveness === "alive" ? "Replicas" : "Last known replicas"}>
        <${Replicas} me=${me} label="Replicas" replicas=${replicas} onHost />
      <//>
      ${host.liveness !== "dead" && html`<${WhatIf} name=${name} />`}
      <${Graphs} path="/v1/trends" only=${host.name} />`}
    <//>
    ${availability && html`<${Availability} name=${name} availability=${availability} onClose=${() => setAvailability(null)} />`}
    ${rebooting && host && html`<${Reboot} host=${host} onClose=${() => setRebooting(false)} />`}
  <//>`;
}

function Machine({ host }) {
  if (host.usage === undefined) return html`<${Empty}>Loading…<//>`;
  if (!host.usage) return html`<${Empty}>Usage is unknown: the host does not answer, has just started, or runs an older muster.<//>`;
  const disks = Object.entries(host.usage.disks).map(([path, disk]) => [`Disk ${path}`, bytesMeter(disk)]);
  return html`<${Facts} facts=${{ CPU: cpuMeter(host), Memory: bytesMeter(host.usage.memory), ...Object.fromEntries(disks) }} />`;
}

/** A zone without a label is named after one of its hosts, and only matters if there is another zone. */
function zoneOf({ zone }, hosts) {
  if (!zone || hosts.some(({ labels }) => labels.zone === zone)) return zone;
  return hosts.some((other) => other.zone && other.zone !== zone) && `hosts near ${zone} (measured)`;
}

const facts = (host, hosts) => ({
  "CPU reserved": `${number(host.reserved.cpu_millis / 1000)} of ${cores(host.capacity.cpu_millis / 1000)}`,
  "Memory reserved": `${bytes(host.reserved.memory)} of ${bytes(host.capacity.memory)}`,
  Address: host.address,
  Zone: zoneOf(host, hosts),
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
  return html`<${PlanDialog} title="${verb} ${name}" confirm=${verb} danger=${availability === "drain"}
    plan=${plan} apply=${apply} onClose=${onClose} />`;
}

/** The host's own agent moves replicas and updates standby copies as it shuts down, so this page may close at any time. */
function Reboot({ host, onClose }) {
  const request = (bootId) => post("/v1/reboot", { host: host.id, boot_id: bootId });
  const plan = async () => {
    const [planned, apps] = await Promise.all([request(null), get("/v1/apps")]);
    const losses = planned.changes.filter(({ reason }) => reason.includes("anonymous volumes")).map(({ subject }) => (
      { severity: "warning", message: `\`${subject}\` may restart elsewhere without the data in its anonymous volumes` }
    ));
    const unready = apps.filter((app) => app.ready < app.wanted).map(({ app, ready, wanted }) => (
      { severity: "warning", message: `\`${app}\` has only ${ready} of ${count(wanted, "replica")} ready` }
    ));
    const message = `the sites and published ports at \`${host.name}\` are unavailable until it is back`;
    const hint = host.this && "this page is connected to it, and reconnects afterwards";
    return { ...planned, problems: [...losses, ...unready, { severity: "note", message, hint }] };
  };
  const apply = async (shown) => {
    // The dialog may have been open for hours.
    const { changes } = await request(null);
    if (JSON.stringify(changes) !== JSON.stringify(shown.changes)) throw new ApiError(409, `the replicas on \`${host.name}\` have changed`);
    await request(shown.boot_id);
    return `\`${host.name}\` is rebooting; you can close this page`;
  };
  return html`<${PlanDialog} title="Reboot ${host.name}" confirm="Reboot" danger plan=${plan} apply=${apply} onClose=${onClose} />`;
}
