// Volumes and their backups.

import { SLOW_MS, seesCluster, useClusterPoll } from "../lib/cluster.js";
import { bytes } from "../lib/format.js";
import { usePoll } from "../lib/poll.js";
import { href } from "../lib/route.js";
import { html } from "../lib/ui.js";
import { Badge, Card, Empty, Facts, Loaded, MissingHosts, Notice, Page, Table, Text, Time } from "../parts/basics.js";

function volumeState({ containers, apps, used_on: usedOn, spare, about }) {
  if (containers.length) return { tone: "good", label: "in use" };
  if (about || usedOn) return { tone: "idle", label: "copy" };
  if (spare) return { tone: "idle", label: "spare" };
  return { tone: "idle", label: apps.length ? "not mounted" : "unused" };
}

function lastBackup(backups, { host, name }) {
  const backup = backups.hosts.find((one) => one.host === host)?.volumes.find((one) => one.volume === name);
  return html`${backup?.last ? html`<${Time} at=${backup.last} />` : "never"}
    ${backup?.failure && html` <${Badge} tone="bad" label="failed" /><p class="hint"><${Text} text=${backup.failure} /></p>`}`;
}

export function Storage({ me }) {
  // Docker reads every file to find the size of a volume.
  const volumes = usePoll("/v1/volumes", 2 * SLOW_MS);
  const backups = useClusterPoll(me, "/v1/volumes/backups", SLOW_MS / 4);
  const columns = {
    Volume: (volume) => volume.name,
    State: (volume) => html`<${Badge} ...${volumeState(volume)} />${volume.about && html`<p class="hint"><${Text} text=${volume.about} /></p>`}`,
    Host: (volume) => volume.host,
    Apps: ({ apps }) => apps.length > 0 && html`<span class="links">${apps.map((app) => html`<a href=${href("apps", app)}>${app}</a>`)}</span>`,
    Size: (volume) => bytes(volume.size),
    "Last backup": backups.data && ((volume) => lastBackup(backups.data, volume)),
  };
  return html`<${Page} title="Storage">
    <${Card} title="Volumes">
      <${Loaded} from=${volumes}>${({ hosts, silent }) => html`
        <${MissingHosts} hosts=${silent.map((one) => one.host)} what="volumes" />
        <${Table} label="Volumes" columns=${columns} empty="No volumes"
          rows=${hosts.flatMap(({ host, volumes: own }) => own.map((volume) => ({ ...volume, host })))} />`}
      <//>
    <//>
    ${seesCluster(me) && html`<${Card} title="Backups"><${Loaded} from=${backups}>${(data) => html`<${Backups} ...${data} />`}<//><//>`}
  <//>`;
}

function Backups({ settings, hosts }) {
  if (!settings) return html`<${Empty}>Volumes are not backed up. Choose a repository with <code>muster backup set</code>.<//>`;
  const { repository, schedule, keep } = settings;
  const next = Math.min(...hosts.map((host) => host.next ?? Infinity));
  const facts = {
    Repository: repository,
    Schedule: schedule ? html`<code>${schedule.cron}</code> ${schedule.timezone ?? "UTC"}` : "on request",
    "Next backup": next < Infinity && html`<${Time} at=${next} />`,
    Keeps: Object.entries(keep).filter(([, n]) => n).map(([period, n]) => `${n} ${period}`).join(", "),
  };
  return html`<${Facts} facts=${facts} />
    ${hosts.map(({ host, doing, problem }) => html`
      ${doing && html`<${Notice} tone="busy" text="\`${host}\`: ${doing}" />`}
      ${problem && html`<${Notice} tone="warn" text="Host \`${host}\` cannot remove old backups" hint=${problem} />`}`)}`;
}
