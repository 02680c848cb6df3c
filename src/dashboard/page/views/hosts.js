// The list of hosts.

import { NORMAL_MS, SLOW_MS } from "../lib/cluster.js";
import { bytes, cores, number } from "../lib/format.js";
import { hostState, worstFirst } from "../lib/health.js";
import { usePoll } from "../lib/poll.js";
import { href } from "../lib/route.js";
import { html, useState } from "../lib/ui.js";
import { Badge, Card, Loaded, Meter, Page, Search, Table } from "../parts/basics.js";
import { Graphs } from "../parts/graphs.js";
import { outcome } from "../parts/whatif.js";

export const reservedCpu = ({ reserved: { cpu_millis: used }, capacity: { cpu_millis: all } }) =>
  html`<${Meter} isLimit value=${used} max=${all} text="${number(used / 1000)} of ${cores(all / 1000)}" />`;

export const reservedMemory = ({ reserved: { memory: used }, capacity: { memory: all } }) =>
  html`<${Meter} isLimit value=${used} max=${all} text="${bytes(used)} of ${bytes(all)}" />`;

const COLUMNS = {
  Host: (host) => html`<a href=${href("hosts", host.name)}>${host.name}</a>`,
  State: (host) => html`<${Badge} ...${hostState(host)} />`,
  Replicas: (host) => (host.liveness === "alive" ? host.replicas : "unknown"),
  "If it fails": ({ prediction }) => prediction && html`<${Badge} ...${outcome(prediction)} />`,
  "CPU reserved": reservedCpu,
  "Memory reserved": reservedMemory,
  Address: (host) => host.address,
  Version: (host) => host.agent_version,
};

export function Hosts() {
  const hosts = usePoll("/v1/nodes", NORMAL_MS);
  const predictions = usePoll("/v1/whatif", SLOW_MS).data ?? [];
  const withPrediction = (host) => ({ ...host, prediction: predictions.find((one) => one.host === host.name) });
  const [filter, setFilter] = useState("");
  const matches = (host) => host.name.toLowerCase().includes(filter.trim().toLowerCase());
  return html`<${Page} title="Hosts">
    <${Card} title="All hosts" actions=${html`<${Search} label="Find a host" value=${filter} onChange=${setFilter} />`}>
      <${Loaded} from=${hosts}>${(data) => html`
        <${Table} label="Hosts" columns=${COLUMNS} rows=${worstFirst(data.filter(matches).map(withPrediction), (host) => hostState(host).tone)}
          rowKey=${(host) => host.id} empty="No host has this name." />`}
      <//>
    <//>
    <${Graphs} path="/v1/trends" />
  <//>`;
}
