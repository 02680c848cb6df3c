// The form for `muster backup set`.

import { getSlowly, postSlowly } from "../lib/api.js";
import { retention } from "../lib/format.js";
import { html } from "../lib/ui.js";
import { Field, Notice } from "../parts/basics.js";
import { rememberUnreachable } from "../parts/protection.js";
import { Lines, S3_VARIABLES, SettingsDialog, note, quoted, refusal, useFields, variables, warning, withoutLogin } from "./fields.js";

const DEFAULTS = { repository: "", schedule: { cron: "0 3 * * *" }, keep: { daily: 7, weekly: 5, monthly: 12 } };
const PERIODS = { daily: "Daily backups to keep", weekly: "Weekly backups to keep", monthly: "Monthly backups to keep" };

function toRequest(values, { schedule, keep }, isNew) {
  const counts = Object.keys(PERIODS).map((period) => [period, /^\d{1,6}$/.test(values[period]) ? Number(values[period]) : NaN]);
  if (counts.some(([, n]) => Number.isNaN(n))) throw new Error("the numbers of backups to keep must be whole numbers");
  const [repository, cron] = [values.repository.trim(), values.cron.trim()];
  // A field that the address hides must not be sent to it.
  const [isSftp, isRemote] = [repository.startsWith("sftp:"), !repository.startsWith("/")];
  const text = (name, isShown) => (isShown && values[name].trim() ? `${values[name].trim()}\n` : null);
  return {
    repository,
    password: isNew ? values.password : null,
    environment: isRemote && !isSftp ? variables(values.variables) : null,
    ca_certificate: text("authority", isRemote && !isSftp),
    ssh_key: text("key", isSftp),
    schedule: cron ? { ...schedule, cron, timezone: values.timezone.trim() || null } : null,
    no_schedule: !cron,
    keep: { ...keep, ...Object.fromEntries(counts) },
  };
}

function problemsOf({ repository, password, schedule, keep }, repeated, before) {
  const isNew = password !== null;
  const when = schedule ? `\`${schedule.cron}\` (${schedule.timezone ?? "UTC"})` : "only on request";
  return [
    isNew && !password && refusal("a new repository needs a password"),
    isNew && password && password !== repeated && refusal("the passwords do not match"),
    note(
      `backs up all apps with their volumes to \`${withoutLogin(repository)}\`: ${when}; keeps ${retention(keep) || "none"}`,
      "by default, services that write to volumes are paused briefly for each backup",
    ),
    isNew && before && warning(`the backups in \`${before.repository}\` stay there, but are no longer listed or restored`),
  ].filter(Boolean);
}

async function save({ request }) {
  const { repository, unreachable_from: unreachable = [] } = await postSlowly("/v1/volumes/backups/set", request);
  const warnings = unreachable.map(({ host, reason }) => `host \`${host}\` cannot use the repository: ${reason}`);
  rememberUnreachable(repository, unreachable.map(({ host }) => host));
  let text = `volumes are backed up to \`${repository}\``;
  // A mistyped address leads to an empty repository.
  const snapshots = request.password !== null && await getSlowly("/v1/volumes/backups/snapshots").catch(() => null);
  if (snapshots) {
    const apps = [...new Set(snapshots.flatMap((snapshot) => snapshot.apps))];
    text += apps.length ? `; it has backups of ${quoted(apps)}` : "; the repository is new, or has no backups of data yet";
  }
  return { text, warnings };
}

export function Form({ current: { settings }, onClose }) {
  const base = settings ?? DEFAULTS;
  const [values, field] = useFields({
    repository: base.repository, password: "", repeated: "", variables: "", authority: "", key: "",
    cron: base.schedule?.cron ?? "", timezone: base.schedule?.timezone ?? "",
    ...Object.fromEntries(Object.keys(PERIODS).map((period) => [period, String(base.keep[period] ?? 0)])),
  });
  const repository = values.repository.trim();
  const isNew = withoutLogin(repository) !== settings?.repository;
  const isSftp = repository.startsWith("sftp:");
  const kept = isNew ? "" : "Unchanged";
  const plan = () => {
    const request = toRequest(values, base, isNew);
    return { problems: problemsOf(request, values.repeated, settings), request };
  };
  return html`<${SettingsDialog} title="Backups" confirm="Save" input=${JSON.stringify(values)} plan=${repository && plan} apply=${save}
    hints=${{ "--ssh-key": "paste a private key without a passphrase into “SSH key”" }} onClose=${onClose}>
    <${Field} label="Repository" size="40" placeholder="/mnt/nas/backups" ...${field("repository")} />
    <p class="hint">A folder that every host mounts at this path, or an address as for restic:${" "}
      <code>sftp:user@host:/path</code>, <code>s3:https://host/bucket</code> or <code>rest:https://host/</code>.</p>
    ${isNew && html`<${Field} label="Password" type="password" autocomplete="new-password" ...${field("password")} />
      <${Field} label="Repeat the password" type="password" autocomplete="new-password" ...${field("repeated")} />
      <${Notice} tone="warn" text="store the password outside the cluster too; without it, nobody can read the backups"
        hint="whoever has the repository and its password can read the data and the secrets of all apps" />`}
    ${isSftp && html`<${Lines} label="SSH key" placeholder=${kept || "A private key without a passphrase"} ...${field("key")} />`}
    ${!isSftp && /^\w+:/.test(repository) && html`<${Lines} label="Variables" placeholder=${kept || S3_VARIABLES} ...${field("variables")} />
      <${Lines} label="CA certificate" placeholder=${kept || "Only if the server's CA is not a public one"} ...${field("authority")} />`}
    <details open=${Boolean(settings)}><summary>Schedule and retention</summary><div class="stack">
      <${Field} label="Schedule" placeholder="Only on request" ...${field("cron")} />
      <${Field} label="Time zone" placeholder="UTC" ...${field("timezone")} />
      ${Object.entries(PERIODS).map(([period, label]) => html`<${Field} label=${label} type="number" min="0" ...${field(period)} />`)}
    </div></details>
  <//>`;
}
