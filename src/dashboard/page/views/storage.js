// Volumes and their backups.

import { NORMAL_MS, SLOW_MS, changesApp, changesCluster, seesCluster, useClusterPoll } from "../lib/cluster.js";
import { bytes, count, retention } from "../lib/format.js";
import { unfinishedHint } from "../lib/health.js";
import { usePoll } from "../lib/poll.js";
import { href } from "../lib/route.js";
import { html, useState } from "../lib/ui.js";
import { Badge, Card, Empty, Facts, Loaded, MissingHosts, Notice, Page, Table, Text, Time } from "../parts/basics.js";
import { Move } from "../parts/move.js";
import { PlanDialog } from "../parts/plan.js";
import { useForm } from "../parts/protection.js";
import { Restore } from "../parts/restore.js";
import { Tasks, startTask } from "../parts/tasks.js";

/** The app in the labels of local copies. */
const LOCAL_COPY_APP = "muster.former";

function volumeState({ name, app, containers, apps, used_on: usedOn, spare, about }) {
  if (containers.length) return { tone: "good", label: "in use" };
  if (usedOn || app === LOCAL_COPY_APP) return { tone: "idle", label: "local copy" };
  if (name.includes(".standby")) return { tone: "idle", label: "standby copy" };
  if (about) return { tone: "bad", label: "missing" };
  if (spare) return { tone: "idle", label: "spare" };
  return { tone: "idle", label: apps.length ? "not mounted" : "unused" };
}

const SYNC_TONES = { in_sync: "good", catching_up: "busy", behind: "warn", declined: "warn" };

const DATABASE_COLUMNS = {
  Database: ({ app, service }) => html`<a href=${href("apps", app)}>${app}/${service}</a>`,
  State: ({ state, reason }) => html`<${Badge} tone=${SYNC_TONES[state] ?? "warn"} label=${state.replace("_", " ")} />
    ${reason && html`<p class="hint"><${Text} text=${reason} /></p>`}`,
  Host: ({ host }) => host,
  Standby: ({ standby }) => standby,
};

const failed = (reason) => html` <${Badge} tone="bad" label="failed" /><p class="hint"><${Text} text=${reason} /></p>`;

/** After a move or a failover, the last backup of a volume is from its previous host. */
function lastBackup(backups, volume) {
  const all = backups.hosts.flatMap(({ host, volumes }) => volumes.filter((one) => one.volume === volume.name).map((one) => ({ ...one, host })));
  const own = all.find((one) => one.host === volume.host);
  const candidates = volume.isPerHost || !isCurrent(volume) ? [own] : all;
  const [newest] = candidates.filter((one) => one?.last).toSorted((a, b) => b.last - a.last);
  // A host forgets the backups of a volume that it no longer has, but the repository keeps them.
  const isAppSaved = backups.apps?.some(({ app, saved }) => saved && volume.apps.includes(app));
  const none = isAppSaved ? html`none on this host yet<p class="hint">The repository keeps any earlier ones.</p>` : "none";
  return html`${newest ? html`<${Time} at=${newest.last} />${newest.host !== volume.host && `, on ${newest.host}`}` : none}
    ${own?.failure && failed(own.failure)}`;
}

/** Returns true for the copy of a volume that its apps use. */
const isCurrent = ({ name, apps, used_on: usedOn, about }) => apps.length > 0 && !usedOn && !about && !name.endsWith(".incoming");

function BackUp({ settings: { repository, schedule, keep }, onClose }) {
  const problems = [
    {
      severity: "note",
      message: `backs up all apps with their volumes, and the cluster's settings, to \`${repository}\``,
      hint: "by default, services that write to volumes are paused briefly and not restarted",
    },
    // With a schedule, only scheduled backups do that.
    !schedule && { severity: "warning", message: `then removes old backups, and keeps ${retention(keep)}` },
  ].filter(Boolean);
  return html`<${PlanDialog} title="Back up now" confirm="Back up" onClose=${onClose}
    plan=${() => Promise.resolve({ problems })} apply=${() => startTask("back_up", {})} />`;
}

export function Storage({ me }) {
  // Docker reads every file to find the size of a volume.
  const volumes = usePoll("/v1/volumes", 2 * SLOW_MS);
  const backups = useClusterPoll(me, "/v1/volumes/backups", NORMAL_MS);
  const [{ Dialog, chosen }, open] = useState({});
  const [form, openForm] = useForm();
  const mayChange = changesCluster(me);
  const mayRead = ({ apps }) => mayChange || apps.some((app) => changesApp(me, app));
  const settings = backups.data?.settings;
  const all = (volumes.data?.hosts ?? []).flatMap(({ host, volumes: own }) => own.map((volume) => ({ ...volume, host })));
  const [current, others] = [all.filter(isCurrent), all.filter((volume) => !isCurrent(volume))];
  for (const volume of current) volume.isPerHost = current.some((other) => other !== volume && other.name === volume.name);
  const title = ({ name, folder, app }) => (folder ? `${folder} of ${app}` : name);
  const action = (verb, dialog, volume) =>
    html`<button aria-label="${verb} ${volume.name}" onClick=${() => open({ Dialog: dialog, chosen: volume })}>${verb}</button>`;
  const columns = {
    Volume: (volume) => (mayRead(volume) ? html`<a href=${href("storage", volume.name, volume.host)}>${title(volume)}</a>` : title(volume)),
    State: (volume) => html`<${Badge} ...${volumeState(volume)} />${volume.about && html`<p class="hint"><${Text} text=${volume.about} /></p>`}`,
    Host: (volume) => volume.host,
    Apps: ({ apps }) => apps.length > 0 && html`<span class="links">${apps.map((app) => html`<a href=${href("apps", app)}>${app}</a>`)}</span>`,
    Size: (volume) => bytes(volume.size),
    "Last backup": backups.data && ((volume) => lastBackup(backups.data, volume)),
    Actions: mayChange && ((volume) => html`<div class="actions">
      ${settings && action("Restore", Restore, volume)}${!volume.isPerHost && action("Move", Move, volume)}
    </div>`),
  };
  const progress = (backups.data?.hosts ?? []).map(({ host, doing }) => doing && `\`${host}\`: ${doing}`);
  return html`<${Page} title="Storage" actions=${mayChange && settings && html`<button class="primary" onClick=${() => open({ Dialog: BackUp })}>Back up now</button>`}>
    <${Tasks} me=${me} mayCancel=${mayChange} progress=${progress} />
    ${form}
    ${Dialog && (chosen || settings) && html`<${Dialog} volume=${chosen} settings=${settings} onClose=${() => open({})} />`}
    <${Card} title="Volumes">
      <${Loaded} from=${volumes}>${({ silent }) => html`
        <${MissingHosts} hosts=${silent.map((one) => one.host)} what="volumes" />
        <${Table} label="Volumes" columns=${columns} empty=${silent.length ? null : "No app has a volume"} rows=${current} />`}
      <//>
    <//>
    ${volumes.data?.databases && html`<${Card} title="Synchronous copies">
      <${Table} label="Synchronous copies" columns=${DATABASE_COLUMNS} rows=${volumes.data.databases} />
    <//>`}
    ${seesCluster(me) && html`<${Card} title="Backups" actions=${mayChange && backups.data && html`
      <button onClick=${() => openForm("backups", { current: backups.data })}>${settings ? "Change backups" : "Set up backups"}</button>
      ${settings && html`<a class="button" href=${href("backups")}>Browse backups</a>`}`}>
      <${Loaded} from=${backups}>${(data) => html`
        ${data.apps?.map(({ app, unfinished_restore: command }) => command && html`
          <${Notice} tone="warn" text="The restore of \`${app}\` is unfinished" hint=${unfinishedHint(command)} />`)}
        <${Backups} ...${data} />`}
      <//>
    <//>`}
    ${others.length > 0 && html`<${Card} title="Copies and other volumes">
      <${Table} label="Copies and other volumes" columns=${{ ...columns, "Last backup": backups.data && ((volume) => volume.containers.length > 0 && lastBackup(backups.data, volume)), Actions: null }} rows=${others} />
    <//>`}
  <//>`;
}

function lastSuccess(at, failure) {
  if (failure) return html`${failed(failure)}${at && html`<p class="hint">Last success <${Time} at=${at} /></p>`}`;
  return at ? html`<${Time} at=${at} />` : "never";
}

const APP_COLUMNS = {
  App: ({ app }) => html`<a href=${href("apps", app)}>${app}</a>`,
  "Definition saved": ({ saved, failure }) => lastSuccess(saved, failure),
  "Test passed": ({ tested, test_failure: failure }) => lastSuccess(tested, failure),
};

function Backups({ settings, hosts, apps = [], settings_failure: settingsFailure }) {
  if (!settings) return html`<${Empty}>Volumes are not backed up.<//>`;
  const { repository, schedule, keep, test_days: testDays } = settings;
  const next = Math.min(...hosts.map((host) => host.next ?? Infinity));
  const facts = {
    Repository: repository,
    Schedule: schedule ? html`<code>${schedule.cron}</code> ${schedule.timezone ?? "UTC"}` : "on request",
    "Next backup": next < Infinity && html`<${Time} at=${next} />`,
    Keeps: retention(keep),
    "Test restores": testDays ? `every ${count(testDays, "day")}` : "on request",
  };
  return html`<${Facts} facts=${facts} />
    ${hosts.map(({ host, doing, problem }) => html`
      ${doing && html`<${Notice} tone="busy" text="\`${host}\`: ${doing}" />`}
      ${problem && html`<${Notice} tone="warn" text="Host \`${host}\` cannot remove old backups" hint=${problem} />`}`)}
    ${settingsFailure && html`<${Notice} tone="bad" text="The backup of the cluster's settings failed" hint=${settingsFailure} />`}
    <${Table} label="Backups of apps" columns=${APP_COLUMNS} rows=${apps} />`;
}
