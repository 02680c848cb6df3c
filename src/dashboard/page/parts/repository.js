// The form that lets a new app follow a Git branch.

import { post, postSlowly } from "../lib/api.js";
import { changesCluster, managesApp, ownProjects } from "../lib/cluster.js";
import { href } from "../lib/route.js";
import { html, useState } from "../lib/ui.js";
import { Card, Checkbox, Empty, Field, Select } from "./basics.js";
import { commitPlan } from "./git.js";
import { PlanDialog } from "./plan.js";

const warning = (message, hint) => ({ severity: "warning", message, hint });

export function Repository({ me }) {
  const projects = changesCluster(me) ? null : ownProjects(me).filter((app) => managesApp(me, app));
  const [form, setForm] = useState({ url: "", branch: "", path: "", token: "", app: projects?.[0] ?? "", approve: false, trusted: false });
  const [reviewing, setReviewing] = useState(false);
  if (projects?.length === 0) return html`<${Empty}>Only the admins of an app can connect it to a repository.<//>`;
  const bind = (key) => ({ value: form[key], onChange: (value) => setForm({ ...form, [key]: value }) });
  const submit = (event) => {
    event.preventDefault();
    setReviewing(true);
  };
  return html`<${Card} title="Follow a branch">
    <form class="form" onSubmit=${submit}>
      <${Field} label="Repository" required placeholder="https://git.example.com/me/shop.git" ...${bind("url")} />
      ${projects
        ? html`<${Select} label="App" options=${projects.map((one) => [one, one])} ...${bind("app")} />`
        : html`<${Field} label="App" required ...${bind("app")} />`}
      <${Field} label="Branch" placeholder="The default branch" ...${bind("branch")} />
      <${Field} label="Folder or Compose file" placeholder="The top of the repository" ...${bind("path")} />
      <${Field} label="Access token" type="password" placeholder="Only for a private repository" ...${bind("token")} />
      <${Checkbox} label="Each commit waits for approval" ...${bind("approve")} />
      ${!projects && html`<${Checkbox} label="Allow host paths and privileges. Anyone who can push then has root on the hosts." ...${bind("trusted")} />`}
      <button class="primary">Review plan</button>
    </form>
    ${reviewing && html`<${Review} form=${form} onClose=${() => setReviewing(false)} />`}
  <//>`;
}

function Review({ form, onClose }) {
  const [url, app, branch, path, token] = [form.url, form.app, form.branch, form.path, form.token].map((text) => text.trim());
  const route = form.trusted ? "/v1/git" : "/v1/git/confined";
  const request = { url, app, path, branch: branch || null, approve: form.approve, credential: token ? { token: { username: "git", token } } : null };
  const plan = async () => {
    const found = await postSlowly(`${route}/plan`, request);
    const { changes, problems } = commitPlan(found.commit, found.subject, found.plan);
    if (found.plan.from) problems.push(warning(`the repository replaces the existing app \`${app}\``));
    if (found.known_hosts) problems.push(warning("check the key of this SSH server", `\`${found.known_hosts}\``));
    if (token && url.startsWith("http://")) problems.push(warning("`http://` sends the token without encryption"));
    return { changes, problems, found };
  };
  const apply = async ({ found }) => {
    await post(`${route}/set`, { ...request, branch: found.branch, known_hosts: found.known_hosts });
    location.hash = href("git");
    return `\`${app}\` follows \`${found.branch}\``;
  };
  return html`<${PlanDialog} title="Deploy ${app} from Git" confirm="Deploy" plan=${plan} apply=${apply} onClose=${onClose} />`;
}
