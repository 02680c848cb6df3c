// The list of hosts, and the meters for the usage of their machines.

import { NORMAL_MS, SLOW_MS } from "../lib/cluster.js";
import { bytes, cores } from "../lib/format.js";
import { hostState, worstFirst } from "../lib/health.js";
import { usePoll } from "../lib/poll.js";
import { href } from "../lib/route.js";
import { html, useState } from "../lib/ui.js";
import { Badge, Card, Loaded, Meter, Page, Search, Table } from "../parts/basics.js";
import { Graphs } from "../parts/graphs.js";
import { outcome } from "../parts/whatif.js";

/** Returns a function that adds `usage` to a host: undefined while it loads, and null if it is unknown. */
export function useUsage() {
  const { data, error } = usePoll("/v1/trends?seconds=1", NORMAL_MS);
  const usageOf = (host) => data && (data.series.find((one) => one.name === host.name)?.machine ?? null);
  return (host) => ({ ...host, usage: error || host.liveness === "dead" ? null : usageOf(host) });
}

const share = ({ used, total }) => used / total;
const meter = (part, whole) => html`<${Meter} isLimit value=${part} max=${1} text="${Math.round(100 * part)}%${whole && ` of ${whole}`}" />`;

// A host learns its capacity from Docker, which may be down.
export const cpuMeter = ({ usage, capacity }) => meter(usage.cpu_percent / 100, capacity.cpu_millis ? cores(capacity.cpu_millis / 1000) : "");
export const bytesMeter = (space) => meter(share(space), bytes(space.total));

const UNKNOWN = "unknown";
const measured = (cell) => (host) => (host.usage === undefined ? "…" : (host.usage && cell(host)) ?? UNKNOWN);

function fullestDisk({ usage }) {
  const [disk] = Object.values(usage.disks).sort((a, b) => share(b) - share(a));
  return disk && bytesMeter(disk);
}

const COLUMNS = {
  Host: (host) => html`<a href=${href("hosts", host.name)}>${host.name}</a>`,
  State: (host) => html`<${Badge} ...${hostState(host)} />`,
  Replicas: (host) => (host.liveness === "alive" ? host.replicas : UNKNOWN),
  "If it fails": ({ prediction }) => prediction && html`<${Badge} ...${outcome(prediction)} />`,
  Version: (host) => host.agent_version,
  CPU: measured(cpuMeter),
  Memory: measured(({ usage }) => bytesMeter(usage.memory)),
  "Fullest disk": measured(fullestDisk),
};

export function Hosts() {
  const hosts = usePoll("/v1/nodes", NORMAL_MS);
  const predictions = usePoll("/v1/whatif", SLOW_MS).data ?? [];
  const withUsage = useUsage();
  const row = (host) => ({ ...withUsage(host), prediction: predictions.find((one) => one.host === host.name) });
  const [filter, setFilter] = useState("");
  const matches = (host) => host.name.toLowerCase().includes(filter.trim().toLowerCase());
  return html`<${Page} title="Hosts">
    <${Card} title="All hosts" actions=${html`<${Search} label="Find a host" value=${filter} onChange=${setFilter} />`}>
      <${Loaded} from=${hosts}>${(data) => html`
        <${Table} label="Hosts" columns=${COLUMNS} rows=${worstFirst(data.filter(matches).map(row), (host) => hostState(host).tone)}
          rowKey=${(host) => host.id} empty="No host has this name." />`}
      <//>
    <//>
    <${Graphs} path="/v1/trends" />
  <//>`;
}
