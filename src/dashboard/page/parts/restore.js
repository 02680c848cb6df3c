// The dialogs that restore from a backup: a volume, all volumes of its app, or one file or folder.

import { getSlowly, post, postSlowly } from "../lib/api.js";
import { bytes, count, date, number } from "../lib/format.js";
import { html, useLoaded, useState } from "../lib/ui.js";
import { Notice, Select, Table } from "./basics.js";
import { PlanDialog } from "./plan.js";
import { startTask } from "./tasks.js";

/** Returns `{data}` with all snapshots, oldest first, or `{error}`. They are not polled, because that runs restic. */
export const useSnapshots = () => useLoaded(() => getSlowly("/v1/volumes/backups/snapshots"));

export const shortId = ({ id }) => id.slice(0, 8);

/** Returns the time, size and number of files of a snapshot. Older versions did not count files. */
export const describe = ({ at, size, files }) => `${date(at)} (${bytes(size)}${files === undefined ? "" : `, ${count(files, "file")}`})`;

const COLUMNS = {
  Volume: (one) => one.volume,
  Host: (one) => one.host,
  Backup: (one) => date(one.snapshot.at),
  ID: (one) => html`<code>${shortId(one.snapshot)}</code>`,
  Size: (one) => bytes(one.snapshot.size),
  Files: (one) => number(one.snapshot.files),
};

/** Returns the last snapshot of each run, newest first. The volumes of one run may have different times. */
function runs(snapshots) {
  const seen = new Set();
  return snapshots.toReversed().filter(({ volume, run }, n, all) => {
    // Older versions did not record the run. Not by host: a volume may have moved between two runs.
    if (run !== all[n - 1]?.run || (!run && seen.has(volume))) seen.clear();
    const isLast = seen.size === 0;
    seen.add(volume);
    return isLast;
  });
}

/** Returns the problems of a plan, which keep it from being confirmed, and the doubts that they do not mention. */
function objections({ problems = [], volumes }) {
  const doubtful = volumes.filter((one) => one.doubt);
  const mentions = (message, { volume, doubt }) => message.includes(volume) && message.includes(doubt);
  const refusals = problems.map(({ message, hint }) => ({
    severity: "error",
    message,
    // The agent's hint names options of the command line.
    hint: doubtful.some((one) => mentions(message, one)) ? "choose an earlier backup above, or accept this one by choosing its date" : hint,
  }));
  const accepted = doubtful.filter((one) => !problems.some(({ message }) => mentions(message, one)));
  return [...refusals, ...accepted.map(({ volume, doubt }) => ({ severity: "warning", message: `the backup of \`${volume}\` is doubtful`, hint: doubt }))];
}

async function preview(request) {
  const expected = await post("/v1/volumes/backups/restore", { ...request, dry_run: true });
  const replaced = expected.volumes.filter((one) => one.replaces);
  const kept = replaced.filter((one) => one.sets_aside).length;
  const problems = [
    ...objections(expected),
    ...replaced.filter((one) => !one.sets_aside).map(({ volume, host }) => ({
      severity: "warning",
      message: `the current data of \`${volume}\` will be deleted, because host \`${host}\` has an older version`,
    })),
    kept > 0 && {
      severity: "warning",
      message: `the current data of ${count(kept, "volume")} will be replaced, and kept as a local copy for 7 days`,
      hint: "services stop only while the data is exchanged",
    },
    ...expected.without.map((name) => ({ severity: "note", message: `\`${name}\` has no matching backup and is left unchanged` })),
  ];
  const earlier = expected.volumes.flatMap(({ volume, earlier: all = [] }) => all.map((snapshot) => ({ volume, host: snapshot.host, snapshot })));
  const details = html`<${Table} label="Plan" columns=${COLUMNS} rows=${expected.volumes} />
    ${earlier.length > 0 && html`<h3 class="summary">Earlier backups</h3><${Table} label="Earlier backups" columns=${COLUMNS} rows=${earlier} />`}`;
  return { problems: problems.filter(Boolean), details, expected };
}

export function Restore({ volume, onClose }) {
  const { data: snapshots = [], error } = useSnapshots();
  // The app whose volumes are all restored, and the id of a snapshot. Empty for this volume, and the newest backup.
  const [{ app, id }, choose] = useState({ app: "", id: "" });
  const host = volume.isPerHost ? volume.host : undefined;
  const backups = app
    ? runs(snapshots.filter((one) => one.apps.includes(app)))
    : snapshots.filter((one) => one.volume === volume.name && (!host || one.host === host)).toReversed();
  const chosen = backups.find((one) => one.id === id);
  // `at` accepts a doubtful backup, so only a choice sets it. For a whole app it is a time, as an id selects one volume.
  const moment = chosen && { at: new Date(chosen.at * 1000).toISOString(), until: chosen.at };
  const request = app ? { app, ...moment } : { app: volume.apps[0], volume: volume.name, host, at: chosen?.id };
  return html`<${PlanDialog} title="Restore ${app || volume.name}" confirm="Restore" danger input=${JSON.stringify(request)}
    plan=${() => preview(request)} apply=${({ expected }) => startTask("restore", request, expected)} onClose=${onClose}>
    <div class="actions">
      <${Select} label="Data" value=${app} onChange=${(value) => choose({ app: value, id: "" })}
        options=${[["", "Only this volume"], ...volume.apps.map((name) => [name, `All volumes of ${name}`])]} />
      <${Select} label="Backup" value=${id} onChange=${(value) => choose({ app, id: value })}
        options=${[["", "Newest"], ...backups.map((one) => [one.id, app ? date(one.at) : describe(one)])]} />
    </div>
    ${error && html`<${Notice} tone="warn" text="cannot list older backups" hint=${error.message} />`}
  <//>`;
}

export function RestoreFiles({ app, snapshot, path, onClose }) {
  const problems = [{
    severity: "warning",
    message: `\`${path}\` in \`${snapshot.volume}\` will be replaced by its backup of ${date(snapshot.at)}`,
    hint: "what it replaces is kept as a local copy for 7 days; services stop only while the data is exchanged",
  }];
  const apply = async () => {
    const { volume, host, set_aside: aside } = await postSlowly("/v1/volumes/backups/restore/files", { app, snapshot: snapshot.id, path });
    return `restored \`${path}\` in \`${volume}\` on \`${host}\`${aside ? `; what it replaced is in volume \`${aside}\`` : ""}`;
  };
  return html`<${PlanDialog} title="Restore ${path.split("/").pop()}" confirm="Restore" danger
    plan=${() => Promise.resolve({ problems })} apply=${apply} onClose=${onClose} />`;
}
