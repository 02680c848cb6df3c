// The Git source of an app, and the limits and members of its project.

import { SLOW_MS } from "../lib/cluster.js";
import { bytes, cores, number } from "../lib/format.js";
import { usePoll } from "../lib/poll.js";
import { html } from "../lib/ui.js";
import { Card, Facts, Loaded, Meter } from "../parts/basics.js";
import { Git } from "../parts/git.js";
import { Members } from "../parts/members.js";

/** The key of each resource in the API, its title and its format. */
const RESOURCES = [
  ["cpu_millis", "CPU", (millis) => cores(millis / 1000)],
  ["memory", "Memory", bytes],
  ["volume_size", "Volumes", bytes],
  ["replicas", "Replicas", number],
  ["ports", "Published ports", number],
  ["sites", "Sites", number],
];

export function Project({ me, app }) {
  // The agent measures the volumes for this.
  const project = usePoll(`/v1/projects/${encodeURIComponent(app)}`, SLOW_MS);
  return html`<${Git} me=${me} app=${app} />
    <${Loaded} from=${project}>${({ limits, usage, members, egress }) => html`
      <${Card} title="Limits">
        <${Facts} facts=${Object.fromEntries(RESOURCES.map(([key, title, format]) => [title, amount(usage[key], limits[key], format)]))} />
      <//>
      <${Members} me=${me} title="Members" projects=${[{ app, members, egress }]} only />`}
    <//>`;
}

function amount(used, limit, format) {
  const text = Number.isFinite(used) ? format(used) : "unknown";
  if (!Number.isFinite(limit)) return html`${text} <span class="hint">(no limit)</span>`;
  return html`<${Meter} isLimit value=${used ?? 0} max=${limit} text="${text} of ${format(limit)}" />`;
}
