// The form for `muster volume protect`.

import { post } from "../lib/api.js";
import { SLOW_MS } from "../lib/cluster.js";
import { bytes, count } from "../lib/format.js";
import { usePoll } from "../lib/poll.js";
import { html } from "../lib/ui.js";
import { Checkbox, Field, Select, Table } from "../parts/basics.js";
import { Lines, S3_VARIABLES, SettingsDialog, note, quoted, refusal, useFields, variables, warning, withoutLogin } from "./fields.js";

/** `DatabaseSync::STALL_SECONDS_MAX` of the API. */
const STALL_SECONDS_MAX = 6;
const CHOICES = [["", "Undecided"], ["include", "Include"], ["exclude", "Exclude"]];
const HINTS = { "muster volume witness": "enter a witness, or add a third host" };

/** A volume may have the name of another field. */
const choiceField = (path) => `data ${path}`;

function copiesOf({ included, copies_on: hosts }) {
  if (included === null) return "none: include or exclude it";
  return included ? hosts.join(", ") || "none" : "none: excluded";
}

const COLUMNS = {
  Data: ({ name }) => name,
  Apps: ({ apps }) => apps.join(", "),
  Host: ({ host }) => host,
  Size: ({ size, partial }) => `${partial ? "> " : ""}${bytes(size)}`,
  Copies: copiesOf,
};

/** Older agents only have the route without `sync`. */
const protect = (request) => post(request.sync === undefined ? "/v1/volumes/protect" : "/v1/volumes/protect/sync", request);

const noCopy = (set, { message }) => `data of ${quoted(set.apps)} gets no copy: ${message}`;

/** `duration` rounds down. */
const interval = (seconds) => (seconds % 60 ? `${seconds} s` : `${seconds / 60} min`);

function describe({ copies, every, auto, sync, changed }) {
  const start = `${changed ? "new" : "current"} default`;
  if (!copies) return warning(`${start}: no copies; those of data without \`x-standby\` are deleted`);
  return note(
    `${start}: a copy on ${count(copies, "other host")}, updated every ${interval(every)}, with ${auto ? "automatic" : "manual"} failover`,
    `this also applies to later apps${sync ? "" : "; a failover loses the writes since the last update"}`,
  );
}

function problemsOf(plan) {
  const space = ({ host, mount, needed, free }) => {
    const text = `host \`${host}\` needs ${bytes(needed)} in \`${mount}\`, where ${bytes(free)} are free`;
    return needed > free ? refusal(`the copies do not fit: ${text}`, "free some space, or exclude data") : note(text);
  };
  const causes = plan.sets.map((set) => [set, set.problem ?? set.left_out]).filter(([, cause]) => cause);
  const reduced = (plan.databases ?? []).filter(({ state }) => state !== "in_sync");
  return [
    describe(plan),
    plan.sync && note(
      "a failover loses no commit of PostgreSQL, but each commit waits until a second host has it",
      `if that host fails, commits stall for up to ${STALL_SECONDS_MAX} s; other data, such as uploads, can be up to ${interval(plan.every)} older than the database`,
    ),
    ...plan.disks.map(space),
    ...causes.map(([set, cause]) => warning(noCopy(set, cause), cause.hint)),
    ...plan.notes.map(({ message, hint }) => warning(message, hint)),
    ...reduced.map(({ app, service, state, reason }) => warning(`the copy of \`${app}/${service}\` is ${state.replace("_", " ")}`, reason)),
  ];
}

function toRequest({ copies, minutes, auto, sync, ...values }, paths, current) {
  if (!/^\d{1,6}$/.test(copies)) throw new Error("the number of copies must be a whole number");
  if (!/^\d{0,6}\.?\d{1,6}$/.test(minutes)) throw new Error("the minutes between updates must be a positive number");
  const hasSync = sync && Number(copies) > 0;
  return {
    copies: Number(copies),
    every: Math.round(minutes * 60),
    auto: auto || hasSync,
    sync: hasSync || current.sync ? hasSync : undefined,
    choices: Object.fromEntries(paths.filter((path) => values[choiceField(path)]).map((path) => [path, values[choiceField(path)] === "include"])),
  };
}

/** Returns the request that sets or removes the witness, or null if it stays. */
function witnessChange(location, before, values) {
  const isServer = location.startsWith("s3:");
  const environment = isServer ? variables(values.variables) : null;
  const authority = (isServer && values.authority.trim()) || null;
  if (location === before && !environment && !authority) return null;
  return { location: location || "none", environment, ca_certificate: authority };
}

async function save({ request, witness }) {
  const { problems = {} } = witness ? await post("/v1/volumes/witness/set", witness) : {};
  const plan = await protect(request).catch((error) => {
    if (witness) error.message = `the witness was changed, but not the other settings: ${error.message}`;
    throw error;
  });
  const warnings = [...Object.values(problems), ...plan.sets.filter((set) => set.problem).map((set) => noCopy(set, set.problem))];
  return { text: `the settings are stored${plan.copies ? "; the hosts make the copies in the background" : ""}`, warnings };
}

export function Form({ current, nHosts, onClose }) {
  const stored = usePoll("/v1/volumes/witness", SLOW_MS);
  const undecided = current.sets.flatMap((set) => set.data).filter((data) => data.included === null).map((data) => data.name);
  const paths = [...new Set([...undecided, ...Object.keys(current.choices)])];
  const [values, field] = useFields({
    copies: String(current.copies || 1), minutes: String(Number((current.every / 60).toFixed(3))), auto: current.auto, sync: Boolean(current.sync),
    witness: null, variables: "", authority: "",
    ...Object.fromEntries(Object.entries(current.choices).map(([path, isIncluded]) => [choiceField(path), isIncluded ? "include" : "exclude"])),
  });
  const before = stored.data?.location ?? "";
  const location = (values.witness ?? before).trim();
  const plan = async () => {
    const [request, witness] = [toRequest(values, paths, current), witnessChange(location, before, values)];
    const planned = await protect({ ...request, dry_run: true, sizes: true, witness: witness ? Boolean(location) : undefined });
    const problems = [
      ...problemsOf(planned),
      witness && (location ? note(`the witness will be \`${withoutLogin(location)}\`, if both hosts can use it`) : warning("the witness will be removed")),
      planned.auto && nHosts === 2 && !location && warning("two hosts only fail over by themselves with a witness"),
    ];
    const rows = planned.sets.flatMap((set) => set.data.map((data) => ({ ...set, ...data })));
    return { problems: problems.filter(Boolean), details: html`<${Table} label="Plan" columns=${COLUMNS} rows=${rows} />`, request, witness };
  };
  const isOff = values.copies !== "" && Number(values.copies) === 0;
  return html`<${SettingsDialog} title="Standby copies" confirm=${isOff ? "Delete copies" : "Protect"} danger=${isOff} hints=${HINTS}
    input=${JSON.stringify([values, before])} plan=${plan} apply=${save} onClose=${onClose}>
    <${Field} label="Other hosts with a copy" type="number" min="0" ...${field("copies")} />
    <${Field} label="Minutes between updates" type="number" min="0" step="any" ...${field("minutes")} />
    <${Checkbox} label="Fail over automatically" ...${field("auto")} value=${values.auto || values.sync} />
    <${Checkbox} label="Lose no PostgreSQL commit" ...${field("sync")} />
    ${stored.data && (nHosts === 2 || before) && html`
      <${Field} label="Witness" size="40" placeholder="/mnt/nas/witness" ...${field("witness")} value=${values.witness ?? before} />
      <p class="hint">Lets two hosts fail over: a folder that both mount from a NAS, or <code>s3:https://host/bucket</code>.</p>`}
    ${location.startsWith("s3:") && html`
      <${Lines} label="Variables" placeholder=${location === before ? "Unchanged" : S3_VARIABLES} ...${field("variables")} />
      <${Lines} label="CA certificate" placeholder="Only if the server's CA is not a public one" ...${field("authority")} />`}
    ${paths.map((path) => html`<${Select} label=${path} options=${CHOICES.slice(path in current.choices ? 1 : 0)} ...${field(choiceField(path))} value=${values[choiceField(path)] ?? ""} />`)}
    ${paths.length > 0 && html`<p class="hint">An excluded path is also left out of backups and moves.</p>`}
  <//>`;
}
