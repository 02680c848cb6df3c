// The dialog that restores a volume, or all volumes of its app, from a backup.

import { getSlowly, post } from "../lib/api.js";
import { bytes, count } from "../lib/format.js";
import { html, useEffect, useState } from "../lib/ui.js";
import { Notice, Select, Table } from "./basics.js";
import { PlanDialog } from "./plan.js";
import { startTask } from "./tasks.js";

const date = (at) => new Date(at * 1000).toLocaleString(undefined, { dateStyle: "medium", timeStyle: "medium" });

const COLUMNS = {
  Volume: (one) => one.volume,
  Host: (one) => one.host,
  Backup: (one) => date(one.snapshot.at),
  Snapshot: (one) => html`<code>${one.snapshot.id.slice(0, 8)}</code>`,
  Size: (one) => bytes(one.snapshot.size),
};

/** Returns the last snapshot of each run, newest first. The volumes of one run have different times. */
function runs(snapshots) {
  const seen = new Set();
  return snapshots.toReversed().filter(({ volume }) => {
    // Not by host: a volume may have moved between two runs.
    if (seen.has(volume)) seen.clear();
    return seen.add(volume).size === 1;
  });
}

async function preview(request) {
  const expected = await post("/v1/volumes/backups/restore", { ...request, dry_run: true });
  const replaced = expected.volumes.filter((one) => one.replaces);
  const kept = replaced.filter((one) => one.sets_aside).length;
  const problems = [
    ...replaced.filter((one) => !one.sets_aside).map(({ volume, host }) => ({
      severity: "warning",
      message: `the current data of \`${volume}\` will be deleted, because host \`${host}\` has an older version`,
    })),
    kept > 0 && {
      severity: "warning",
      message: `the current data of ${count(kept, "volume")} will be replaced, and set aside for 7 days`,
      hint: "services stop only while the data is exchanged",
    },
    ...expected.without.map((name) => ({ severity: "note", message: `\`${name}\` has no matching backup and is left unchanged` })),
  ];
  const details = html`<${Table} label="Plan" columns=${COLUMNS} rows=${expected.volumes} />`;
  return { problems: problems.filter(Boolean), details, expected };
}

export function Restore({ volume, onClose }) {
  const [{ snapshots = [], error }, setList] = useState({});
  // The app whose volumes are all restored, and the id of a snapshot. Empty for this volume, and the newest backup.
  const [{ app, id }, choose] = useState({ app: "", id: "" });
  useEffect(() => {
    getSlowly("/v1/volumes/backups/snapshots").then((all) => setList({ snapshots: all }), (cause) => setList({ error: cause }));
  }, []);
  const host = volume.isPerHost ? volume.host : undefined;
  const backups = app
    ? runs(snapshots.filter((one) => one.apps.includes(app)))
    : snapshots.filter((one) => one.volume === volume.name && (!host || one.host === host)).toReversed();
  const chosen = backups.find((one) => one.id === id);
  const request = app ? { app, until: chosen?.at } : { app: volume.apps[0], volume: volume.name, host, at: chosen?.id };
  return html`<${PlanDialog} title="Restore ${app || volume.name}" confirm="Restore" danger input=${JSON.stringify(request)}
    plan=${() => preview(request)} apply=${({ expected }) => startTask("restore", request, expected)} onClose=${onClose}>
    <div class="actions">
      <${Select} label="Data" value=${app} onChange=${(value) => choose({ app: value, id: "" })}
        options=${[["", "Only this volume"], ...volume.apps.map((name) => [name, `All volumes of ${name}`])]} />
      <${Select} label="Backup" value=${id} onChange=${(value) => choose({ app, id: value })}
        options=${[["", "Newest"], ...backups.map((one) => [one.id, app ? date(one.at) : `${date(one.at)} (${bytes(one.size)})`])]} />
    </div>
    ${error && html`<${Notice} tone="warn" text="cannot list older backups" hint=${error.message} />`}
  <//>`;
}
