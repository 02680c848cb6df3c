// One app: its state, its actions, and the tabs.

import { appPath } from "../lib/api.js";
import { FAST_MS, NORMAL_MS, changesApp } from "../lib/cluster.js";
import { sentence } from "../lib/format.js";
import { appState } from "../lib/health.js";
import { usePoll } from "../lib/poll.js";
import { href } from "../lib/route.js";
import { html, useEffect, useState } from "../lib/ui.js";
import { Loaded, Page } from "../parts/basics.js";
import { Graphs } from "../parts/graphs.js";
import { AppAction } from "../parts/plan.js";
import { EventFeed } from "./events.js";
import { History } from "./history.js";
import { Logs } from "./logs.js";
import { Project } from "./project.js";
import { Services } from "./services.js";
import { Shell } from "./shell.js";

const TABS = {
  services: Services,
  logs: Logs,
  graphs: ({ app }) => html`<${Graphs} path=${appPath(app, "/trends")} />`,
  events: EventFeed,
  history: History,
  shell: Shell,
  project: Project,
};

export function App({ me, name: app, tab, query }) {
  const [changing, setChanging] = useState(false);
  const [restarting, setRestarting] = useState(false);
  const polled = usePoll(appPath(app), changing ? FAST_MS : NORMAL_MS);
  const { data } = polled;
  useEffect(() => setChanging(Boolean(data && !data.settled && !data.failed)), [data]);

  const mayChange = changesApp(me, app);
  const tabs = Object.keys(TABS).filter((name) => name !== "shell" || mayChange);
  const current = tabs.includes(tab) ? tab : "services";
  const actions = mayChange && html`
    ${data && html`<button onClick=${() => setRestarting(true)}>Restart all</button>`}
    <a class="button primary" href=${href("deploy", app)}>Deploy</a>`;
  return html`<${Page} title=${app} parent="Apps" state=${data && appState(data.summary, data)} actions=${actions}>
    <nav class="tabs" aria-label="App">
      ${tabs.map((name) => html`<a href=${href("apps", app, name)} aria-current=${name === current ? "page" : null}>${sentence(name)}</a>`)}
    </nav>
    ${current === "project"
      // It also works before the first deployment, which may be waiting for approval.
      ? html`<${Project} me=${me} app=${app} />`
      : html`<${Loaded} from=${polled}>${(detail) => html`
          <${TABS[current]} key="${current} ${query}" me=${me} app=${app} detail=${detail} query=${query} />`}
        <//>`}
    ${restarting && html`<${AppAction} app=${app} title="Restart ${app}" confirm="Restart"
      request=${{ action: "restart", services: [] }} onClose=${() => setRestarting(false)} />`}
  <//>`;
}
