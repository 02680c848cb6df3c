// Roles in projects: lists, grants and revokes them. Also what the other forms for people share.

import { post } from "../lib/api.js";
import { changesCluster, managesApp } from "../lib/cluster.js";
import { html, useState } from "../lib/ui.js";
import { Card, Field, Notice, Select, Table } from "./basics.js";
import { ConfirmDialog, storedOn } from "./plan.js";

export const CLUSTER_ROLES = {
  viewer: "can read everything except secrets",
  member: "only has the roles granted in apps",
  operator: "can change everything, and is root on all hosts",
};
const PROJECT_ROLES = {
  viewer: "can read everything about the app except secrets",
  deployer: "can deploy the app, open shells in it and read its secrets",
  admin: "can deploy the app, read its secrets, delete its volumes and grant roles",
};

export const roleOptions = (roles) => Object.keys(roles).map((role) => [role, role]);
export const isName = (name) => /^[\w.@-]{1,63}$/.test(name);

export const NameField = ({ value, onChange }) => html`<${Field} label="Name" value=${value} onChange=${onChange} autofocus />
  ${value && !isName(value) && html`<${Notice} tone="bad" role="alert" text="Use at most 63 letters, digits, \`-\`, \`_\`, \`.\` and \`@\`." />`}`;

export const changeRole = (app, verb, body) => post(`/v1/projects/${encodeURIComponent(app)}/${verb}`, body);

/** The members of `projects`, or of the `only` one. */
export function Members({ me, title, projects, only }) {
  const [granting, setGranting] = useState(false);
  const [revoking, setRevoking] = useState(null);
  const [notes, setNotes] = useState([]);
  const managed = projects.filter(({ app }) => managesApp(me, app));
  const rows = projects.flatMap(({ app, members }) => Object.entries(members).map(([name, role]) => ({ app, name, role })));
  const columns = {
    Name: ({ name }) => name,
    App: !only && (({ app }) => app),
    Role: ({ role }) => role,
    Actions: managed.length > 0 && ((row) => managesApp(me, row.app) && html`
      <button aria-label="Revoke the role of ${row.name} in ${row.app}" onClick=${() => setRevoking(row)}>Revoke</button>`),
  };
  const revoke = async () => {
    const { stored } = await changeRole(revoking.app, "revoke", { name: revoking.name });
    setNotes([]);
    return `\`${revoking.name}\` has no role in \`${revoking.app}\`; the change is ${storedOn(stored)}`;
  };
  return html`<${Card} title=${title} actions=${managed.length > 0 && html`<button onClick=${() => setGranting(true)}>Grant a role</button>`}>
      ${notes.map(({ message, hint }) => html`<${Notice} tone="warn" role="status" text=${message} hint=${hint} />`)}
      <${Table} label=${title} columns=${columns} rows=${rows} rowKey=${({ app, name }) => `${app} ${name}`}
        empty=${only ? "No members." : `No app has members.${changesCluster(me) && !projects.length ? " Deploy an app first." : ""}`} />
    <//>
    ${granting && managed.length > 0 && html`<${Grant} projects=${managed} onNotes=${setNotes} onClose=${() => setGranting(false)} />`}
    ${revoking && html`<${ConfirmDialog} title="Revoke a role" confirm="Revoke" danger apply=${revoke} onClose=${() => setRevoking(null)}
      effects=${[`\`${revoking.name}\` loses the role \`${revoking.role}\` in \`${revoking.app}\`; open logs and shells end`]} />`}`;
}

function Grant({ projects, onNotes, onClose }) {
  const [app, setApp] = useState(projects[0].app);
  const [name, setName] = useState("");
  const [role, setRole] = useState("viewer");
  const { members = {}, egress } = projects.find((one) => one.app === app) ?? {};
  const isFirstDeployer = role !== "viewer" && egress !== "internet" && Object.values(members).every((one) => one === "viewer");
  const effects = isName(name) && [
    `\`${name}\` becomes \`${role}\` in \`${app}\`${Object.hasOwn(members, name) ? ` instead of \`${members[name]}\`` : ""}, and ${PROJECT_ROLES[role]}`,
    isFirstDeployer && `the containers of \`${app}\` stop reaching the LAN and the hosts, unless an operator has set \`--egress any\``,
  ];
  const apply = async () => {
    const { stored, notes } = await changeRole(app, "grant", { name, role });
    onNotes(notes);
    return `\`${name}\` is \`${role}\` in \`${app}\`${stored.changed ? `; the change is ${storedOn(stored)}` : " already"}`;
  };
  return html`<${ConfirmDialog} title="Grant a role" confirm="Grant" effects=${effects} apply=${apply} onClose=${onClose}>
    <${NameField} value=${name} onChange=${setName} />
    <${Select} label="App" value=${app} options=${projects.map((one) => [one.app, one.app])} onChange=${setApp} />
    <${Select} label="Role" value=${role} options=${roleOptions(PROJECT_ROLES)} onChange=${setRole} />
  <//>`;
}
