// The list of apps, their newer images, and their Git sources.

import { NORMAL_MS, deploys, useAppDetails } from "../lib/cluster.js";
import { appState, worstFirst } from "../lib/health.js";
import { usePoll } from "../lib/poll.js";
import { href } from "../lib/route.js";
import { html, useState } from "../lib/ui.js";
import { Badge, Card, Empty, Loaded, Meter, Page, Search, Table, Tabs } from "../parts/basics.js";
import { Git } from "../parts/git.js";
import { Updates } from "../parts/updates.js";
import { DeployLink } from "./overview.js";

const PAGES = { Apps: href("apps"), "Image updates": href("updates"), "Git sources": href("git") };

const AppsPage = ({ me, title, children }) => html`<${Page} title=${title} actions=${html`<${DeployLink} me=${me} />`}>
  <${Tabs} label="Apps" links=${PAGES} current=${title} />
  ${children}
<//>`;

export const ImageUpdates = ({ me }) => html`<${AppsPage} me=${me} title="Image updates"><${Updates} me=${me} /><//>`;

export function GitSources({ me }) {
  const card = ({ app }) => html`<${Git} key=${app} me=${me} app=${app} title=${html`<a href=${href("apps", app)}>${app}</a>`} />`;
  const none = html`<${Card} title="Branches"><${Empty}>
    No app follows a Git branch. ${deploys(me) && html`<a href="${href("deploy")}?from=git">Deploy one from a repository.</a>`}
  <//><//>`;
  return html`<${AppsPage} me=${me} title="Git sources">
    <${Loaded} from=${usePoll("/v1/git", NORMAL_MS)}>${(sources) => (sources.length ? sources.map(card) : none)}<//>
  <//>`;
}

export function Apps({ me }) {
  const apps = usePoll("/v1/apps", NORMAL_MS);
  const details = useAppDetails(apps.data);
  const [filter, setFilter] = useState("");
  const detailOf = (app) => details.get(app.app)?.detail;
  const stateOf = (app) => appState(app, detailOf(app));
  const columns = {
    App: (app) => html`<a href=${href("apps", app.app)}>${app.app}</a>`,
    State: (app) => html`<${Badge} ...${stateOf(app)} />`,
    Replicas: (app) => html`<${Meter} value=${app.ready} max=${app.wanted} tone=${stateOf(app).tone} text="${app.ready} of ${app.wanted} ready" />`,
    Services: (app) => detailOf(app)?.services.map((service) => service.service).join(", "),
    Revision: (app) => app.sequence,
  };
  const matching = (data) => worstFirst(data.filter((app) => app.app.includes(filter.trim().toLowerCase())), (app) => stateOf(app).tone);
  return html`<${AppsPage} me=${me} title="Apps">
    <${Card} title="All apps" actions=${html`<${Search} label="Find an app" value=${filter} onChange=${setFilter} />`}>
      <${Loaded} from=${apps}>${(data) => html`
        <${Table} label="Apps" columns=${columns} rows=${matching(data)} rowKey=${(app) => app.app}
          empty=${data.length ? "No app has this name." : "No apps yet. They appear here after `muster up`."} />`}
      <//>
    <//>
  <//>`;
}
