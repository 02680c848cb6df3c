// The Git source of an app, and the limits and members of its project.

import { appPath, get, post } from "../lib/api.js";
import { NORMAL_MS, SLOW_MS, changesApp } from "../lib/cluster.js";
import { bytes, cores, count, duration, number, shortCommit } from "../lib/format.js";
import { usePoll } from "../lib/poll.js";
import { html, useState } from "../lib/ui.js";
import { Card, Empty, Facts, Loaded, Meter, Notice, Table, Time } from "../parts/basics.js";
import { PlanDialog } from "../parts/plan.js";

const GIT_TONES = { syncing: "busy", failed: "bad", pending: "warn", drifted: "warn", progressing: "busy", synced: "good" };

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
  const columns = { Name: ([name]) => name, Role: ([, role]) => role };
  return html`<${Git} me=${me} app=${app} />
    <${Loaded} from=${project}>${({ limits, usage, members }) => html`
      <${Card} title="Limits">
        <${Facts} facts=${Object.fromEntries(RESOURCES.map(([key, title, format]) => [title, amount(usage[key], limits[key], format)]))} />
      <//>
      <${Card} title="Members">
        <${Table} label="Members" columns=${columns} rows=${Object.entries(members)}
          empty="No members. Add one with \`muster project grant ${app} NAME deployer\`." />
      <//>`}
    <//>`;
}

function amount(used, limit, format) {
  const text = Number.isFinite(used) ? format(used) : "unknown";
  if (!Number.isFinite(limit)) return html`${text} <span class="hint">(no limit)</span>`;
  return html`<${Meter} isLimit value=${used ?? 0} max=${limit} text="${text} of ${format(limit)}" />`;
}

const commit = (id, subject) => id && html`<code>${shortCommit(id)}</code> ${subject}`;

function Git({ me, app }) {
  const sources = usePoll("/v1/git", NORMAL_MS);
  const [approving, setApproving] = useState(false);
  const source = sources.data?.find((one) => one.app === app);
  const state = source && { tone: GIT_TONES[source.state] ?? "idle", label: source.state };
  const actions = source?.pending_commit && changesApp(me, app)
    && html`<button class="primary" onClick=${() => setApproving(true)}>Review commit</button>`;
  const none = html`<${Empty}>This app does not follow a branch. Set one with <code>muster deploy git URL</code>.<//>`;
  return html`<${Card} title="Git source" state=${state} actions=${actions}>
    <${Loaded} from=${sources}>${() => (source ? html`<${Source} source=${source} />` : none)}<//>
    ${approving && html`<${Approval} app=${app} onClose=${() => setApproving(false)} />`}
  <//>`;
}

function Source({ source }) {
  const facts = {
    Repository: source.url,
    Branch: source.branch,
    Path: source.path,
    Running: commit(source.running_commit, source.running_subject) || "nothing yet",
    Newest: source.latest_commit !== source.running_commit && commit(source.latest_commit),
    "Approved by": source.approved_by,
    Checked: html`${source.checked ? html`<${Time} at=${source.checked} />` : "unknown"}, every ${duration(source.every_seconds)}`,
  };
  return html`<${Facts} facts=${facts} />
    ${source.error && html`<${Notice} tone="bad" text=${source.error} />`}
    ${source.pending_commit && html`<${Notice} tone="warn" hint=${source.pending_subject}
      text="Commit \`${shortCommit(source.pending_commit)}\` is waiting for approval." />`}
    ${source.drift.map((text) => html`<${Notice} tone="warn" text="Changed outside Git" hint=${text} />`)}`;
}

function Approval({ app, onClose }) {
  const plan = async () => {
    const { pending_commit: id, pending_subject: subject, pending_plan: planned } = await get(appPath(app, "/git"));
    if (!id) return { problems: [{ severity: "error", message: "no commit is waiting for approval" }] };
    const notes = [
      `commit \`${shortCommit(id)}\`: ${subject ?? ""}`,
      ...(planned?.notes ?? ["its plan is unknown"]),
      ...(planned?.more_changes ? [`the list leaves out ${count(planned.more_changes, "change")}`] : []),
    ];
    return { id, changes: planned?.changes, problems: notes.map((message) => ({ severity: "note", message })) };
  };
  const apply = async ({ id }) => {
    await post(appPath(app, "/git/approve"), { commit: id });
    return `approved commit \`${shortCommit(id)}\``;
  };
  return html`<${PlanDialog} title="Approve a commit of ${app}" confirm="Approve" plan=${plan} apply=${apply} onClose=${onClose} />`;
}
