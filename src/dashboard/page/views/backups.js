// The volumes in the backup repository, and the files in one backup: `#/backups/VOLUME/SNAPSHOT?path=PATH`.

import { postSlowly } from "../lib/api.js";
import { NORMAL_MS } from "../lib/cluster.js";
import { isCompleteTar } from "../lib/download.js";
import { bytes, date, number } from "../lib/format.js";
import { usePoll } from "../lib/poll.js";
import { href } from "../lib/route.js";
import { html, useState } from "../lib/ui.js";
import { Card, Empty, ErrorNotice, Page, Select, Table, Time } from "../parts/basics.js";
import { Browser, pathOf, withPath } from "../parts/browser.js";
import { RestoreFiles, describe, shortId, useSnapshots } from "../parts/restore.js";

const BROKEN = { message: "the download broke off, so nothing was saved", hint: "try again; if it keeps failing, run `muster backup check`" };

/** The images of an app have a name such as `shop/images-amd64`. */
const isVolume = ({ volume }) => !/^[^/]+\/images-/.test(volume);

const Pending = ({ error }) => (error ? html`<${ErrorNotice} error=${error} />` : html`<${Empty}>Loading…<//>`);

/** Also lists volumes that no host has any more. */
export function BackedUpVolumes() {
  const { data, error } = useSnapshots();
  const byVolume = new Map();
  for (const one of data?.filter(isVolume) ?? []) byVolume.set(one.volume, { ...one, n: 1 + (byVolume.get(one.volume)?.n ?? 0) });
  const columns = {
    Volume: ({ volume }) => html`<a href=${href("backups", volume)}>${volume}</a>`,
    Apps: ({ apps }) => apps.join(", "),
    Backups: ({ n }) => number(n),
    Newest: ({ at }) => html`<${Time} at=${at} />`,
    Size: ({ size }) => bytes(size),
    Files: ({ files }) => number(files),
  };
  const rows = [...byVolume.keys()].sort().map((volume) => byVolume.get(volume));
  return html`<${Page} title="Backups" parent="Storage">
    <${Card} title="Volumes in the repository">
      ${data ? html`<${Table} label="Volumes" columns=${columns} rows=${rows} empty="There are no backups yet" />` : html`<${Pending} error=${error} />`}
    <//>
  <//>`;
}

/** Without a snapshot, shows the newest one, preferably from the `host` in the query. */
export function BackupFiles({ name: volume, tab: id, query }) {
  const { data, error } = useSnapshots();
  const path = pathOf(query);
  const all = data?.filter((one) => one.volume === volume).toReversed() ?? [];
  const snapshot = id ? all.find((one) => one.id.startsWith(id)) : all.find((one) => one.host === query.get("host")) ?? all[0];
  const hasSeveralHosts = all.some((one) => one.host !== all[0].host);
  const options = all.map((one) => [one.id, hasSeveralHosts ? `${describe(one)} from ${one.host}` : describe(one)]);
  const open = (chosen) => {
    location.hash = withPath(href("backups", volume, chosen), path);
  };
  const actions = snapshot && html`<${Select} label="Backup" value=${snapshot.id} options=${options} onChange=${open} />`;
  const missing = all.length
    ? html`This backup no longer exists. Open the <a href=${withPath(href("backups", volume), path)}>newest one</a>.`
    : "This volume has no backups.";
  return html`<${Page} title=${volume} parent="Backups" state=${snapshot && { tone: "idle", label: `backup of ${date(snapshot.at)}` }} actions=${actions}>
    ${!data && html`<${Pending} error=${error} />`}
    ${data && (snapshot ? html`<${Contents} key=${`${snapshot.id}/${path}`} snapshot=${snapshot} path=${path} />` : html`<${Empty}>${missing}<//>`)}
  <//>`;
}

function Contents({ snapshot, path }) {
  const [isRestoring, setRestoring] = useState(false);
  const { id, volume, apps } = snapshot;
  const app = usePoll("/v1/apps", NORMAL_MS).data?.find((one) => one.intent === "run" && apps.includes(one.app))?.app;
  const at = { snapshot: id, path };
  const name = (path || volume).split("/").pop();
  const save = ({ kind, size }) => ({
    path: "/v1/volumes/backups/download",
    body: at,
    name: kind === "folder" ? `${name}.tar` : name,
    isComplete: kind === "folder" ? isCompleteTar : (blob) => blob.size === size,
    broken: BROKEN,
  });
  const source = `${volume}/${path}`.replace(/\/$/, "");
  const texts = {
    truncated: "download the folder to get all of them",
    tooLarge: `run \`muster restore ${app ?? apps[0]} --volume ${quoted(source)} --at ${shortId(snapshot)} -o PATH\``,
    noPreview: "Files in backups have no preview",
  };
  return html`<${Browser} view=${href("backups", volume, id)} path=${path} isFixed texts=${texts}
      read=${() => postSlowly("/v1/volumes/backups/browse", at)} save=${save}>
      ${app && path && html`<button onClick=${() => setRestoring(true)}>Restore in place</button>`}
    <//>
    ${isRestoring && html`<${RestoreFiles} app=${app} snapshot=${snapshot} path=${path} onClose=${() => setRestoring(false)} />`}`;
}

/** Quotes a word for a shell, if it needs that. */
const quoted = (word) => (/^[\w./-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`);
