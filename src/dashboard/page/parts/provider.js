// Single sign-on: the provider, and the accounts that may sign in.

import { post } from "../lib/api.js";
import { changesCluster } from "../lib/cluster.js";
import { html, useState } from "../lib/ui.js";
import { Badge, Card, Empty, Facts, Field, Loaded, Notice, Select, Table } from "./basics.js";
import { CLUSTER_ROLES, NameField, isName, roleOptions } from "./members.js";
import { ConfirmDialog } from "./plan.js";

export const OIDC = "/v1/dashboard/oidc";

const redirectUri = () => html`<code>${location.origin}/</code>`;
const groupsText = (groups = {}) => Object.entries(groups).map((pair) => pair.join("=")).join(", ");

/** `from` is the polled `OIDC`. `people` are the names that are in use. */
export function SingleSignOn({ me, from, people }) {
  const [open, setOpen] = useState(null);
  const close = () => setOpen(null);
  const { provider, accounts = [] } = from.data ?? {};
  const mayChange = changesCluster(me);
  const actions = mayChange && from.data && html`
    ${provider && html`<button onClick=${() => setOpen({ form: "allow" })}>Allow an account</button>`}
    <button onClick=${() => setOpen({ form: "set" })}>${provider ? "Change" : "Set up"}</button>
    ${provider && html`<button onClick=${() => setOpen({ form: "unset" })}>Turn off</button>`}`;
  const columns = {
    Name: ({ name }) => name,
    State: ({ blocked }) => html`<${Badge} tone=${blocked ? "warn" : "good"} label=${blocked ? "blocked" : "allowed"} />`,
    Subject: ({ subject }) => html`<code>${subject}</code>`,
    Role: ({ role }) => role ?? "from its groups",
    Actions: mayChange && accounts.some(({ blocked }) => blocked) && ((account) => account.blocked && html`
      <button aria-label="Allow ${account.name} again" onClick=${() => setOpen({ form: "allow", account })}>Allow again</button>`),
  };
  const unset = () => post(`${OIDC}/unset`).then(() => "single sign-on is off");
  if (from.error?.status === 404) return html`<${Card} title="Single sign-on"><${Empty}>This needs a newer muster on the hosts.<//><//>`;
  return html`<${Card} title="Single sign-on" actions=${actions}>
      <${Loaded} from=${from}>${() => (provider
        ? html`<${Facts} facts=${{ Issuer: provider.issuer, "Client ID": provider.client_id, "Redirect URI": redirectUri(), Groups: groupsText(provider.groups) }} />
          <${Table} label="Accounts" columns=${columns} rows=${accounts} empty="No accounts yet." />`
        : html`<${Empty}>Off. With an OpenID Connect provider, such as Gitea or Authentik, people sign in without a link.<//>`)}
      <//>
    <//>
    ${open?.form === "set" && html`<${Provider} old=${provider} onClose=${close} />`}
    ${open?.form === "allow" && html`<${Allow} account=${open.account} people=${people} onClose=${close} />`}
    ${open?.form === "unset" && html`<${ConfirmDialog} title="Turn off single sign-on" confirm="Turn off" danger apply=${unset} onClose=${close}
      effects=${["everybody who signed in with the provider is signed out; links from `muster dashboard link` keep working"]} />`}`;
}

/** Returns pairs of a group and its role, or null if `text` is invalid. */
function parseGroups(text) {
  const pairs = text.split(",").filter((one) => one.trim()).map((one) => /^\s*(\S.*?)\s*=\s*(\w+)\s*$/.exec(one)?.slice(1));
  return pairs.every((pair) => pair && Object.hasOwn(CLUSTER_ROLES, pair[1])) ? pairs : null;
}

function Provider({ old, onClose }) {
  const [issuer, setIssuer] = useState(old?.issuer ?? "");
  const [client, setClient] = useState(old?.client_id ?? "");
  const [secret, setSecret] = useState("");
  const [groups, setGroups] = useState(groupsText(old?.groups));
  const pairs = parseGroups(groups);
  const request = { issuer: issuer.trim(), client_id: client.trim(), client_secret: secret.trim() || null, groups: Object.fromEntries(pairs ?? []) };
  const isSameClient = old?.issuer === request.issuer && old.client_id === request.client_id;
  const effects = request.issuer && request.client_id && pairs && [
    `accounts that you allow can sign in with \`${request.issuer}\`; links keep working`,
    ...pairs.map(([group, role]) => `everybody in the group \`${group}\` signs in as \`${role}\`, and ${CLUSTER_ROLES[role]}`),
    old && (!isSameClient || groupsText(old.groups) !== groupsText(request.groups)) && "everybody who signed in with the provider is signed out",
    old && old.issuer !== request.issuer && `the accounts of \`${old.issuer}\` no longer sign in`,
  ];
  const apply = () => post(`${OIDC}/set`, request).then(() => `the sign-in page offers \`${request.issuer}\``);
  return html`<${ConfirmDialog} title="Single sign-on" confirm="Save" effects=${effects} apply=${apply} onClose=${onClose}>
    <p>Register an application at your provider with the redirect URI ${redirectUri()}, and enter what it gives you.
      Each other address of the dashboard needs its own redirect URI.</p>
    <${Field} label="Issuer" value=${issuer} onChange=${setIssuer} placeholder="https://git.example.org" autofocus />
    <${Field} label="Client ID" value=${client} onChange=${setClient} />
    <${Field} label="Client secret" type="password" autocomplete="new-password" value=${secret} onChange=${setSecret} placeholder=${isSameClient && old.has_secret ? "unchanged" : ""} />
    <${Field} label="Groups" value=${groups} onChange=${setGroups} placeholder="optional: admins=operator" />
    ${!pairs && html`<${Notice} tone="bad" role="alert" text="Write groups as \`admins=operator, staff=viewer\`." hint="The roles are \`operator\`, \`viewer\` and \`member\`." />`}
  <//>`;
}

function Allow({ account, people, onClose }) {
  const [name, setName] = useState(account?.name ?? "");
  const [typed, setTyped] = useState(account?.subject ?? "");
  const [role, setRole] = useState(account?.role ?? "viewer");
  const subject = typed.trim();
  const effects = isName(name) && subject && [
    `the account \`${subject}\` signs in as \`${name}\` with the role \`${role}\`, and ${CLUSTER_ROLES[role]}`,
    !account && people.includes(name) && `\`${name}\` already exists, so this account must belong to the same person`,
  ];
  const apply = () => post(`${OIDC}/allow`, { name, subject, role }).then(() => `\`${name}\` can sign in`);
  return html`<${ConfirmDialog} title="Allow an account" confirm="Allow" effects=${effects} apply=${apply} onClose=${onClose}>
    <${NameField} value=${name} onChange=${setName} />
    <${Field} label="Subject" value=${typed} onChange=${setTyped} />
    <p class="hint">The subject is the provider's id for the account. The sign-in page shows it when the person first tries to sign in.</p>
    <${Select} label="Role" value=${role} options=${roleOptions(CLUSTER_ROLES)} onChange=${setRole} />
  <//>`;
}
