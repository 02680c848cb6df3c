// The list of hosts, the command that adds one, and the meters for the usage of their machines.

import { NORMAL_MS, SLOW_MS, changesCluster } from "../lib/cluster.js";
import { bytes, cores } from "../lib/format.js";
import { hostState, worstFirst } from "../lib/health.js";
import { usePoll } from "../lib/poll.js";
import { href } from "../lib/route.js";
import { html, useState } from "../lib/ui.js";
import { Badge, Card, Checkbox, Command, Field, Loaded, Meter, Notice, Page, Search, Table, Text } from "../parts/basics.js";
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

const LOGIN = /^(\w[\w.-]*@)?(\w[\w.-]*|\[[\da-f:]+\])(:\d+)?$/i;

/** The command logs in with the person's own SSH keys, so the page cannot run it. */
function AddHost() {
  const [typed, setTyped] = useState("");
  const [installs, setInstalls] = useState(true);
  const login = typed.trim() || "root@ADDRESS";
  const target = login.includes("[") ? `'${login}'` : login;
  return html`<${Card} title="Add a host">
    <div class="form">
      <p><${Text} text="Run this where \`muster host ls\` shows this cluster. It logs in with SSH, shows what is missing, installs it, and joins the machine." /></p>
      <${Field} label="SSH login" value=${typed} onChange=${setTyped} placeholder="root@192.168.1.20" />
      <${Checkbox} label="Install Docker if it is missing" value=${installs} onChange=${setInstalls} />
    </div>
    ${LOGIN.test(login)
      ? html`<${Command} label="command" text="muster host add ${installs ? "--install-docker " : ""}${target}" />`
      : html`<${Notice} tone="bad" role="alert" text="Enter \`USER@HOST\` or \`USER@HOST:PORT\`." />`}
  <//>`;
}

export function Hosts({ me }) {
  const [adding, setAdding] = useState(false);
  const hosts = usePoll("/v1/nodes", NORMAL_MS);
  const predictions = usePoll("/v1/whatif", SLOW_MS).data ?? [];
  const withUsage = useUsage();
  const row = (host) => ({ ...withUsage(host), prediction: predictions.find((one) => one.host === host.name) });
  const [filter, setFilter] = useState("");
  const matches = (host) => host.name.toLowerCase().includes(filter.trim().toLowerCase());
  return html`<${Page} title="Hosts" actions=${changesCluster(me) && html`<button aria-expanded=${adding} onClick=${() => setAdding(!adding)}>Add a host</button>`}>
    ${adding && html`<${AddHost} />`}
    <${Card} title="All hosts" actions=${html`<${Search} label="Find a host" value=${filter} onChange=${setFilter} />`}>
      <${Loaded} from=${hosts}>${(data) => html`
        <${Table} label="Hosts" columns=${COLUMNS} rows=${worstFirst(data.filter(matches).map(row), (host) => hostState(host).tone)}
          rowKey=${(host) => host.id} empty="No host has this name." />`}
      <//>
    <//>
    <${Graphs} path="/v1/trends" />
  <//>`;
}
