// What would happen if a host failed.

import { SLOW_MS } from "../lib/cluster.js";
import { usePoll } from "../lib/poll.js";
import { html } from "../lib/ui.js";
import { Badge, Card, Loaded, Table, Text } from "./basics.js";

const COLUMNS = {
  What: (impact) => impact.subject,
  Impact: ({ kind, severe }) => html`<${Badge} tone=${severe ? "warn" : "idle"} label=${kind.replace("_", " ")} />`,
  Details: (impact) => html`<span><${Text} text=${impact.detail} /></span>`,
  Remedy: (impact) => impact.remedy && html`<span><${Text} text=${impact.remedy} /></span>`,
};

export const outcome = ({ impacts }) =>
  (impacts.some((impact) => impact.severe) ? { tone: "warn", label: "at risk" } : { tone: "good", label: "recovers" });

export function WhatIf({ name }) {
  const polled = usePoll(`/v1/nodes/${encodeURIComponent(name)}/whatif`, SLOW_MS);
  return html`<${Card} title="If this host fails" state=${polled.data && outcome(polled.data)}>
    <${Loaded} from=${polled}>${({ impacts }) => html`
      <${Table} label="Impacts" columns=${COLUMNS} rows=${impacts} empty="No replica or data is affected." />`}
    <//>
  <//>`;
}
