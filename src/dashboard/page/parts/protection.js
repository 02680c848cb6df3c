// What protects the cluster, what is missing, and the buttons that open the forms. `muster up` says the same in
// `unprotected.rs`.

import { now, post } from "../lib/api.js";
import { changesCluster } from "../lib/cluster.js";
import { count, relative } from "../lib/format.js";
import { href } from "../lib/route.js";
import { html, recall, remember, toast, useEffect, useState } from "../lib/ui.js";
import { Badge, Card, Table, Text } from "./basics.js";

const state = (tone, label, text) => ({ tone, label, text });
const missing = (text) => ({ ...state("warn", "not set up", text), isMissing: true });

/** Returns the current plan for standby copies. An empty request means the default copies, even while they are off. */
async function currentCopies() {
  const plan = await post("/v1/volumes/protect", { dry_run: true });
  return plan.changed ? post("/v1/volumes/protect", { dry_run: true, copies: 0 }) : plan;
}

/** Returns `{data, error}` for standby copies, and asks again when `key` changes. Only operators may ask. */
export function useCopies(me, hosts, key) {
  const [loaded, setLoaded] = useState({});
  const applies = changesCluster(me) && hosts?.length > 1;
  const [isAsking, setAsking] = useState(false);
  useEffect(() => {
    // The request waits for all hosts, so it may take longer than `key` stays the same.
    if (!applies || isAsking || loaded.key === key) return;
    setAsking(true);
    currentCopies().then((data) => ({ data }), (error) => ({ data: loaded.data, error })).then((outcome) => {
      setLoaded({ ...outcome, key });
      setAsking(false);
    });
  }, [applies, key, isAsking]);
  return applies ? loaded : null;
}

/** The agent only names the hosts that cannot use a repository when it is set, so this browser keeps them. */
export function rememberUnreachable(repository, hosts) {
  remember("localStorage", "unreachable", hosts.length ? JSON.stringify({ repository, hosts, at: now() }) : null);
}

/** Returns a problem for each of those hosts that has made no backup since. */
export function unreachableProblems({ settings, hosts }) {
  const known = JSON.parse(recall("localStorage", "unreachable"));
  if (!known || known.repository !== settings?.repository) return [];
  const hasSaved = (name) => hosts.some(({ host, volumes }) => host === name && volumes.some(({ last }) => last > known.at));
  const text = "save the backup settings again to repeat this check";
  return known.hosts.filter((host) => !hasSaved(host))
    .map((host) => ({ tone: "bad", title: `Host \`${host}\` could not use the backup repository`, text, link: href("storage") }));
}

function backupState({ settings, hosts, apps = [], settings_failure: settingsFailure }) {
  if (!settings) return missing("Deleted or damaged data cannot be restored.");
  const volumes = hosts.flatMap((host) => host.volumes);
  const where = `To \`${settings.repository}\`${settings.schedule ? "" : ", only on request"}.`;
  if (unreachableProblems({ settings, hosts }).length) return state("bad", "failing", where);
  if (settingsFailure || [...volumes, ...apps].some((one) => one.failure || one.test_failure)) return state("bad", "failing", where);
  const last = Math.max(0, ...volumes.map((one) => one.last ?? 0), ...apps.map((one) => one.saved ?? 0));
  if (!last) return state("warn", "no backup yet", `${where} Choose “Back up now” under Storage to see whether it works.`);
  const waiting = apps.filter((one) => !one.saved).map(({ app }) => `\`${app}\``);
  if (waiting.length) return state("warn", "incomplete", `${where} No backup of ${waiting.join(", ")} yet.`);
  return state("good", "on", `${where} The last one was ${relative(last, now())}.`);
}

function copiesState({ copies, auto, sync, sets, databases = [], unchecked = [] }) {
  const data = sets.flatMap((set) => set.data.map((one) => ({ ...set, ...one }))).filter((one) => one.included !== false);
  if (!data.length && !copies) return null;
  if (!data.length) return state("idle", "on", "No app has data to copy.");
  const copied = data.filter((one) => one.included && one.copies_on.length > 0);
  if (!copies && !copied.length) return missing("If a host fails, apps with data on it wait until it is back.");
  const problem = data.find((one) => one.problem)?.problem.message;
  const share = `${copied.filter((one) => one.done).length} of ${data.length} volumes and paths have a copy`;
  // The plan has no copies for data with a problem, although one may exist.
  const doubt = problem && `${data.length - copied.length} of ${data.length} volumes and paths get no current copy: ${problem}.`;
  if (copied.length < data.length) return state("warn", "incomplete", doubt ?? `${share}.`);
  if (copied.some((one) => !one.done)) return state("busy", "copying", `${share}.`);
  const late = databases.find((one) => one.state !== "in_sync");
  if (late) return state("warn", "not in sync", `${share}, but a failover would lose commits of \`${late.app}/${late.service}\`.`);
  if (unchecked.length) return state("busy", "checking", `${share}; it is not known yet whether \`${unchecked[0]}\` is PostgreSQL.`);
  if (sync && !databases.length) return state("good", "on", `${share}; none is synchronous, as no running service is PostgreSQL.`);
  return state("good", "on", `${share}${copies && !auto ? "; failover is manual" : ""}.`);
}

function alertsState({ channels }) {
  const names = channels.map(({ name, type }) => `\`${name}\` (${type})`).join(", ");
  if (channels.every(({ type }) => type === "heartbeat")) return missing("Nobody is told when something fails.");
  return channels.some(({ failures }) => failures?.length) ? state("bad", "failing", `To ${names}.`) : state("good", "on", `To ${names}.`);
}

function addressState(addresses) {
  if (!addresses.length) return missing("Clients that use the address of one host lose all sites when it fails.");
  const text = addresses.map(({ address, holder, standbys }) =>
    `\`${address}\` is on ${holder ? `\`${holder}\`` : "no host"}, with ${count(standbys.length, "host")} to take over.`).join(" ");
  if (addresses.some((one) => one.problem || !one.holder)) return state("bad", "failing", text);
  return addresses.every((one) => one.standbys.length) ? state("good", "on", text) : state("warn", "no standby", text);
}

/** Returns a row for each kind of protection that applies. The sources are polled resources. */
export function protections({ backups, copies, alerts, addresses, hosts }) {
  const row = (form, title, what, source, describe) => {
    if (!source?.data && !source?.error) return null;
    const found = source.error ? state("idle", "unknown", source.error.message) : describe(source.data);
    return found && { form, title, what, current: source.data, ...found };
  };
  return [
    row("backups", "Backups", "backups", backups, backupState),
    row("copies", "Standby copies", "standby copies", copies, copiesState),
    row("alerts", "Alerts", "alerts", alerts, alertsState),
    (hosts?.length > 1 || addresses.data?.length > 0) && row("address", "Floating address", "a floating address", addresses, addressState),
  ].filter(Boolean);
}

/** Returns the dialog of the open form, and a function that loads and opens a file of `forms/` with properties. */
export function useForm() {
  const [{ Form, properties }, setOpen] = useState({});
  const open = (form, chosen) => import(`../forms/${form}.js`).then(
    (module) => setOpen({ Form: module.Form, properties: chosen }),
    () => toast.set({ text: "the form cannot be loaded; reload the page" }),
  );
  return [Form && html`<${Form} ...${properties} onClose=${() => setOpen({})} />`, open];
}

export function Protection({ me, rows, nHosts }) {
  const [dialog, open] = useForm();
  const columns = {
    Kind: ({ title }) => title,
    State: ({ tone, label }) => html`<${Badge} tone=${tone} label=${label} />`,
    Details: ({ text }) => html`<span class="hint"><${Text} text=${text} /></span>`,
    Actions: changesCluster(me) && (({ form, title, what, current, isMissing }) => current && html`
      <button aria-label=${isMissing ? `Set up ${what}` : `Change ${title.toLowerCase()}`} onClick=${() => open(form, { current, nHosts })}>
        ${isMissing ? "Set up" : "Change"}
      </button>`),
  };
  return rows.length > 0 && html`<${Card} title="Protection">
    <${Table} label="Protection" columns=${columns} rows=${rows} rowKey=${(row) => row.form} />
  <//>
  ${dialog}`;
}
