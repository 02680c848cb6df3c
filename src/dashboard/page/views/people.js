// Who has access: people, their roles in projects, browser sessions and tokens.

import { post } from "../lib/api.js";
import { NORMAL_MS, SLOW_MS, changesCluster, seesCluster, useClusterPoll } from "../lib/cluster.js";
import { count } from "../lib/format.js";
import { usePoll } from "../lib/poll.js";
import { html, useState } from "../lib/ui.js";
import { Card, Command, Loaded, MissingHosts, Notice, Page, Select, Table, Text, Time } from "../parts/basics.js";
import { CLUSTER_ROLES, Members, NameField, changeRole, isName, roleOptions } from "../parts/members.js";
import { ConfirmDialog } from "../parts/plan.js";
import { OIDC, SingleSignOn } from "../parts/provider.js";

const INVITATION_MINUTES = 15;
/** The name that an invited person gives this cluster. */
const CONTEXT = "team";

export function People({ me }) {
  const projects = usePoll("/v1/projects", 2 * NORMAL_MS);
  const operators = useClusterPoll(me, "/v1/operators?all=true", 2 * NORMAL_MS);
  const dashboard = useClusterPoll(me, "/v1/dashboard", 2 * NORMAL_MS);
  const oidc = useClusterPoll(me, OIDC, 2 * NORMAL_MS);
  const tokens = useClusterPoll(me, "/v1/tokens/all", SLOW_MS / 2);
  const members = html`<${Loaded} from=${projects}>${(data) => html`<${Members} me=${me} title="Roles in apps" projects=${data} />`}<//>`;
  if (!seesCluster(me)) return html`<${Page} title="People">${members}<//>`;
  // Removing a person needs all that belongs to the name. An older agent has no single sign-on.
  const sources = [operators, dashboard, projects, tokens, ...(oidc.error?.status === 404 ? [] : [oidc])];
  const all = sources.find(({ data }) => data === undefined)
    ?? { ...operators, data: peopleOf(operators.data, dashboard.data.sessions, oidc.data?.accounts ?? [], projects.data, tokens.data.tokens) };
  return html`<${Page} title="People">
    <${Everybody} me=${me} from=${all} />
    <${SingleSignOn} me=${me} from=${oidc} people=${all.data?.map(({ name }) => name) ?? []} />
    ${members}
    <${Sessions} me=${me} from=${dashboard} accounts=${oidc.data?.accounts ?? []} />
    <${Tokens} me=${me} from=${tokens} />
  <//>`;
}

function peopleOf(operators, sessions, accounts, projects, tokens) {
  const allowed = accounts.filter(({ blocked }) => !blocked);
  const invitations = tokens.filter((token) => token.kind === "person" && !token.project);
  // Deploy tokens are operators too, but have their own list.
  const keys = operators.filter(({ id }) => !tokens.some((token) => token.id === id));
  const names = new Set([keys, sessions, allowed, invitations].flat().map(({ name }) => name));
  return [...names].sort().map((name) => {
    const own = (list) => list.filter((one) => one.name === name);
    const apps = projects.filter(({ members }) => Object.hasOwn(members, name)).map(({ app }) => app);
    return { name, apps, keys: own(keys), sessions: own(sessions), accounts: own(allowed), invitations: own(invitations) };
  });
}

const rolesOf = ({ keys, sessions, accounts, invitations }) =>
  [...new Set([keys, sessions, accounts, invitations].flat().map(({ role }) => role))].filter(Boolean).join(", ") || "from groups";

const waysOf = ({ keys, sessions, accounts, invitations }) => [
  keys.length && "command line",
  accounts.length && "single sign-on",
  sessions.some(({ from }) => from) && "browser session",
  sessions.some(({ from }) => !from) && "unused link",
  invitations.length && "unused invitation",
].filter(Boolean).join(", ");

function Everybody({ me, from }) {
  const [inviting, setInviting] = useState(false);
  const [invitation, setInvitation] = useState(null);
  const [removing, setRemoving] = useState(null);
  const mayChange = changesCluster(me);
  const columns = {
    Name: ({ name }) => html`${name} ${name === me.name && html`<span class="hint">(you)</span>`}`,
    Role: rolesOf,
    Access: waysOf,
    Actions: mayChange && ((person) => person.name !== me.name && html`
      <button aria-label="Remove ${person.name}" onClick=${() => setRemoving(person)}>Remove</button>`),
  };
  return html`<${Card} title="Everybody" actions=${mayChange && html`<button onClick=${() => setInviting(true)}>Invite</button>`}>
      ${invitation && html`<${Notice} tone="good" role="status" text="Send this command to \`${invitation.name}\`. It is a secret, and is not shown again." />
        <${Command} label="invitation" text="muster context add ${CONTEXT} ${invitation.token} && muster context use ${CONTEXT}" />`}
      <${Loaded} from=${from}>${(people) => html`
        <${Table} label="Everybody" columns=${columns} rows=${people} rowKey=${({ name }) => name} empty="Only the users of the hosts have access." />`}
      <//>
    <//>
    ${inviting && html`<${Invite} onInvited=${setInvitation} onClose=${() => setInviting(false)} />`}
    ${removing && html`<${Remove} person=${removing} onRemoved=${() => setInvitation(null)} onClose=${() => setRemoving(null)} />`}`;
}

function Invite({ onInvited, onClose }) {
  const [name, setName] = useState("");
  const [role, setRole] = useState("viewer");
  const effects = isName(name) && [
    `\`${name}\` gets the role \`${role}\`, and ${CLUSTER_ROLES[role]}`,
    `the invitation works once, within ${INVITATION_MINUTES} minutes, and only while you are signed in`,
  ];
  const apply = async () => {
    onInvited(await post("/v1/operators/create", { name, role, ttl_seconds: 60 * INVITATION_MINUTES }));
    return `created an invitation for \`${name}\``;
  };
  return html`<${ConfirmDialog} title="Invite a person" confirm="Invite" effects=${effects} apply=${apply} onClose=${onClose}>
    <p>An invitation is for the command line. For a browser, allow an account under Single sign-on.</p>
    <${NameField} value=${name} onChange=${setName} />
    <${Select} label="Role" value=${role} options=${roleOptions(CLUSTER_ROLES)} onChange=${setRole} />
  <//>`;
}

/** What has ended meanwhile needs no removal. */
const unlessGone = (request) => request.catch((error) => error.status === 404 || Promise.reject(error));

function Remove({ person, onRemoved, onClose }) {
  const { name, apps, keys, accounts, invitations } = person;
  const effects = [
    `\`${name}\` loses all access: ${waysOf(person)}`,
    apps.length > 0 && `the roles in ${apps.map((app) => `\`${app}\``).join(", ")} are revoked`,
    accounts.length > 0 && "the account stays blocked until you allow it again",
  ];
  const apply = async () => {
    // Removing a key also ends the sessions and roles of its name.
    const requests = keys.length
      ? keys.map(({ id }) => () => post("/v1/operators/remove", { operator: id }))
      : [...apps.map((app) => () => changeRole(app, "revoke", { name })), () => post("/v1/dashboard/revoke", { name })];
    await Promise.all(invitations.map(({ id }) => unlessGone(post("/v1/tokens/remove", { id }))));
    await requests.reduce((before, request) => before.then(() => unlessGone(request())), Promise.resolve());
    // An invitation may have been used since the list was loaded.
    if (invitations.length) await unlessGone(post("/v1/operators/remove", { operator: name }));
    onRemoved();
    return `removed \`${name}\``;
  };
  return html`<${ConfirmDialog} title="Remove ${name}" confirm="Remove" danger effects=${effects} apply=${apply} onClose=${onClose} />`;
}

function Sessions({ me, from, accounts }) {
  const [name, setName] = useState(null);
  const columns = {
    Name: (one) => one.name,
    Role: ({ role }) => role,
    "Signed in from": (one) => one.from ?? "unused link",
    Ends: ({ expires }) => html`<${Time} at=${expires} />`,
    Actions: changesCluster(me) && ((one) => html`<button aria-label="Sign out ${one.name}" onClick=${() => setName(one.name)}>Sign out</button>`),
  };
  const effects = [
    `ends all sessions and links of \`${name}\` (${from.data?.sessions.filter((one) => one.name === name).length})`,
    accounts.some((one) => one.name === name && !one.blocked) && "also blocks single sign-on for this person until an operator allows the account again",
    name === me.name && "you are signed out too, and need a new link",
  ];
  const apply = () => post("/v1/dashboard/revoke", { name }).then(() => `\`${name}\` is signed out`);
  return html`<${Card} title="Browser sessions">
      <${Loaded} from=${from}>${({ sessions }) => html`<${Table} label="Browser sessions" columns=${columns} rows=${sessions} empty="No sessions." />`}<//>
      <p class="more"><span><${Text} text="A browser cannot create links. Run \`muster dashboard link NAME --role viewer\`." /></span></p>
    <//>
    ${name && html`<${ConfirmDialog} title="Sign out ${name}" confirm="Sign out" danger effects=${effects} apply=${apply} onClose=${() => setName(null)} />`}`;
}

function purposeOf({ kind, name, role, project, uses_left: nUses }) {
  if (project) return `\`${name}\` deploys \`${project}\``;
  return kind === "host" ? `lets ${count(nUses, "host")} join` : `invites \`${name}\` as ${role}`;
}

function Tokens({ me, from }) {
  const [token, setToken] = useState(null);
  const columns = {
    Token: ({ id }) => html`<code>${id}</code>`,
    Purpose: (one) => html`<${Text} text=${purposeOf(one)} />`,
    "Created by": (one) => one.created_by,
    Ends: ({ expires }) => html`<${Time} at=${expires} />`,
    Actions: changesCluster(me) && ((one) => html`<button aria-label="Revoke token ${one.id}" onClick=${() => setToken(one)}>Revoke</button>`),
  };
  const apply = () => post("/v1/tokens/remove", { id: token.id }).then(() => `revoked token \`${token.id}\``);
  return html`<${Card} title="Tokens">
      <${Loaded} from=${from}>${({ tokens, silent }) => html`
        <${MissingHosts} hosts=${silent.map(({ host }) => host)} what="tokens" />
        <${Table} label="Tokens" columns=${columns} rows=${tokens} rowKey=${({ id }) => id} empty="No tokens." />`}
      <//>
      <p class="more"><span><${Text} text="A browser cannot create tokens for CI jobs. Run \`muster access token create -p APP\`." /></span></p>
    <//>
    ${token && html`<${ConfirmDialog} title="Revoke a token" confirm="Revoke" danger apply=${apply} onClose=${() => setToken(null)}
      effects=${[`this token stops working: ${purposeOf(token)}`, !token.project && "whoever has already used it keeps access"]} />`}`;
}
