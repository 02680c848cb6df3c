// The dialog that moves a volume to another host.

import { post } from "../lib/api.js";
import { NORMAL_MS } from "../lib/cluster.js";
import { usePoll } from "../lib/poll.js";
import { html, useState } from "../lib/ui.js";
import { Loaded, Notice, Select } from "./basics.js";
import { PlanDialog } from "./plan.js";
import { startTask } from "./tasks.js";

const quoted = (names) => names.map((name) => `\`${name}\``).join(", ");

async function preview(request) {
  const { scope, plan } = await post("/v1/volumes/preview-move", request);
  const steps = {
    severity: "note",
    message: `moves ${quoted(scope.volumes)} from \`${scope.from}\` to \`${request.host}\``,
    hint: `the services of ${quoted(scope.apps)} that use the data keep running during the copy, and stop for the last changes. A local copy stays on the old host.`,
  };
  const problems = [
    ...plan.refusals.map((refusal) => ({ ...refusal, severity: "error" })),
    steps,
    ...scope.replaces.map((name) => ({
      severity: "warning",
      message: `the unused copy of \`${name}\` on \`${request.host}\` will be replaced, and kept as a local copy for 7 days`,
    })),
    ...(plan.notes ?? []).map((note) => ({ ...note, severity: "note" })),
  ];
  // Replicas only follow their data after the handover, so an empty plan does not mean that none moves.
  return { problems, changes: plan.changes.length ? plan.changes : null, scope };
}

export function Move({ volume, onClose }) {
  const nodes = usePoll("/v1/nodes", NORMAL_MS);
  const [chosen, setChosen] = useState();
  const fits = (node) => node.name !== volume.host && node.liveness === "alive" && node.availability === "active";
  const hosts = (nodes.data ?? []).filter(fits).map((node) => node.name);
  const host = hosts.includes(chosen) ? chosen : hosts[0];
  const request = { volume: volume.name, host };
  return html`<${PlanDialog} title="Move ${volume.name}" confirm="Move" input=${host} onClose=${onClose}
    plan=${host && (() => preview(request))} apply=${({ scope }) => startTask("move", request, scope)}>
    <${Loaded} from=${nodes}>${() => (host
      ? html`<${Select} label="New host" value=${host} options=${hosts.map((name) => [name, name])} onChange=${setChosen} />`
      : html`<${Notice} tone="warn" text="no other host is available" hint="add one with \`muster host add\`" />`)}
    <//>
  <//>`;
}
