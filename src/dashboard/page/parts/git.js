// The branch that an app follows. Approves its commits, deploys it again, and stops following it.

import { appPath, get, post } from "../lib/api.js";
import { NORMAL_MS, changesApp, changesCluster, managesApp } from "../lib/cluster.js";
import { count, duration, shortCommit } from "../lib/format.js";
import { usePoll } from "../lib/poll.js";
import { html, useState } from "../lib/ui.js";
import { Card, Empty, Facts, Loaded, Notice, Time } from "./basics.js";
import { PlanDialog } from "./plan.js";

const GIT_TONES = { syncing: "busy", failed: "bad", pending: "warn", drifted: "warn", progressing: "busy", synced: "good" };

const note = (message) => ({ severity: "note", message });

/** Returns the web page of a commit on GitHub, GitLab, Gitea, Forgejo or Bitbucket; nothing for a local repository. */
function commitUrl(url, id) {
  const web = /^(https?:\/\/)(?:[^@/]*@)?(.+)/.exec(url);
  const ssh = /^ssh:\/\/(?:[^@/]*@)?([\w.-]+)(?::\d+)?\/(.+)/.exec(url) ?? /^(?:[\w.-]+@)?([\w.-]+):([^/].*)/.exec(url);
  const page = (web && web[1] + web[2]) || (ssh && `https://${ssh[1]}/${ssh[2]}`);
  return page && `${page.replace(/(\.git)?\/*$/, "")}/${page.includes("//bitbucket.org/") ? "commits" : "commit"}/${id}`;
}

export function Commit({ url, id, subject }) {
  const [page, code] = [commitUrl(url, id), html`<code>${shortCommit(id)}</code>`];
  return html`<p>${page ? html`<a href=${page} target="_blank" rel="noopener noreferrer">${code}</a>` : code} ${subject}</p>`;
}

/** Returns what a `PlanDialog` shows for the plan of a commit. */
export function commitPlan(id, subject, plan) {
  const notes = [
    `commit \`${shortCommit(id)}\`: ${subject ?? ""}`,
    ...(plan?.notes ?? ["its plan is unknown"]),
    ...(plan?.more_changes ? [`the list leaves out ${count(plan.more_changes, "change")}`] : []),
  ];
  return { id, changes: plan?.changes, problems: notes.map(note) };
}

export function Git({ me, app, title = "Git source" }) {
  const sources = usePoll("/v1/git", NORMAL_MS);
  const [{ Dialog }, setOpen] = useState({});
  const source = sources.data?.find((one) => one.app === app);
  const state = source && { tone: GIT_TONES[source.state] ?? "idle", label: source.state };
  const actions = source && changesApp(me, app) && html`
    ${(source.confined ? managesApp(me, app) : changesCluster(me)) && html`<button onClick=${() => setOpen({ Dialog: Disconnect })}>Disconnect</button>`}
    <button onClick=${() => setOpen({ Dialog: Sync })}>Sync now</button>
    ${source.pending_commit && html`<button class="primary" onClick=${() => setOpen({ Dialog: Approval })}>Review commit</button>`}`;
  const none = html`<${Empty}>This app does not follow a branch. Set one with <code>muster git add URL</code>.<//>`;
  return html`<${Card} title=${title} state=${state} actions=${actions}>
    <${Loaded} from=${sources}>${() => (source ? html`<${Source} source=${source} />` : none)}<//>
    ${Dialog && html`<${Dialog} app=${app} onClose=${() => setOpen({})} />`}
  <//>`;
}

function Source({ source }) {
  const commit = (id, subject) => id && html`<${Commit} url=${source.url} id=${id} subject=${subject} />`;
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
    return commitPlan(id, subject, planned);
  };
  const apply = async ({ id }) => {
    await post(appPath(app, "/git/approve"), { commit: id });
    return `approved commit \`${shortCommit(id)}\``;
  };
  return html`<${PlanDialog} title="Approve a commit of ${app}" confirm="Approve" plan=${plan} apply=${apply} onClose=${onClose} />`;
}

function Sync({ app, onClose }) {
  const plan = async () => {
    const { branch, approve, drift } = await get(appPath(app, "/git"));
    const what = `fetches \`${branch}\`, and deploys its ${approve ? "last approved" : "newest"} commit`;
    return { problems: [note(what), ...drift.map((hint) => ({ severity: "warning", message: "this change is undone", hint }))] };
  };
  const apply = () => post(appPath(app, "/git/sync")).then(() => `\`${app}\` is syncing`);
  return html`<${PlanDialog} title="Sync ${app}" confirm="Sync" plan=${plan} apply=${apply} onClose=${onClose} />`;
}

function Disconnect({ app, onClose }) {
  const plan = async () => ({ problems: [note("the app keeps running, but gets no more commits. The credential and variables of its source are deleted.")] });
  const apply = () => post("/v1/git/remove", { name: app }).then(() => `\`${app}\` no longer follows a branch`);
  return html`<${PlanDialog} title="Disconnect ${app} from Git" confirm="Disconnect" danger plan=${plan} apply=${apply} onClose=${onClose} />`;
}
