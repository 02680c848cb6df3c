// The list of apps.

import { NORMAL_MS, useAppDetails } from "../lib/cluster.js";
import { appState, worstFirst } from "../lib/health.js";
import { usePoll } from "../lib/poll.js";
import { href } from "../lib/route.js";
import { html, useState } from "../lib/ui.js";
import { Badge, Card, Loaded, Meter, Page, Search, Table } from "../parts/basics.js";
import { Updates } from "../parts/updates.js";
import { DeployLink } from "./overview.js";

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
  return html`<${Page} title="Apps" actions=${html`<${DeployLink} me=${me} />`}>
    <${Card} title="All apps" actions=${html`<${Search} label="Find an app" value=${filter} onChange=${setFilter} />`}>
      <${Loaded} from=${apps}>${(data) => html`
        <${Table} label="Apps" columns=${columns} rows=${matching(data)} rowKey=${(app) => app.app}
          empty=${data.length ? "No app has this name." : "No apps yet. They appear here after `muster up`."} />`}
      <//>
    <//>
    ${apps.data?.length > 0 && html`<${Updates} me=${me} />`}
  <//>`;
}
