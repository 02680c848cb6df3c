// One app: its state, its actions, and the tabs.

import { appPath } from "../lib/api.js";
import { FAST_MS, NORMAL_MS, SLOW_MS, changesApp } from "../lib/cluster.js";
import { sentence } from "../lib/format.js";
import { appState } from "../lib/health.js";
import { usePoll } from "../lib/poll.js";
import { href } from "../lib/route.js";
import { html, useEffect, useState } from "../lib/ui.js";
import { AppActions } from "../parts/actions.js";
import { Loaded, Page, Tabs } from "../parts/basics.js";
import { Commit } from "../parts/git.js";
import { Graphs } from "../parts/graphs.js";
import { EventFeed } from "./events.js";
import { History } from "./history.js";
import { Logs } from "./logs.js";
import { Project } from "./project.js";
import { Services } from "./services.js";
import { Settings } from "./settings.js";
import { Shell } from "./shell.js";

const TABS = {
  services: Services,
  logs: Logs,
  shell: Shell,
  settings: Settings,
  graphs: ({ app }) => html`<${Graphs} path=${appPath(app, "/trends")} />`,
  events: EventFeed,
  history: History,
  project: Project,
};

// The address of this tab keeps its name, for bookmarks.
const tabTitle = (name) => (name === "project" ? "Git and access" : sentence(name));

export function App({ me, name: app, tab, query }) {
  const [changing, setChanging] = useState(false);
  const git = usePoll("/v1/git", SLOW_MS / 2).data?.find((source) => source.app === app);
  const polled = usePoll(appPath(app), changing ? FAST_MS : NORMAL_MS);
  const { data } = polled;
  useEffect(() => setChanging(Boolean(data && !data.settled && !data.failed)), [data]);

  const mayChange = changesApp(me, app);
  const tabs = Object.keys(TABS).filter((name) => name !== "shell" || mayChange);
  const current = tabs.includes(tab) ? tab : "services";
  // On a phone, the tabs scroll sideways.
  useEffect(() => {
    document.querySelector(".tabs [aria-current]")?.scrollIntoView({ block: "nearest", inline: "center" });
  }, [current]);
  const actions = html`
    ${git?.running_commit && html`<span class="hint">From Git</span><${Commit} url=${git.url} id=${git.running_commit} />`}
    ${mayChange && data && html`<${AppActions} me=${me} app=${app} git=${git} tab=${current} detail=${data} />`}
    ${mayChange && !git && html`<a class="button primary" href=${href("deploy", app)}>Edit</a>`}`;
  return html`<${Page} title=${app} parent="Apps" state=${data && appState(data.summary, data)} actions=${actions}>
    <${Tabs} label="App" current=${tabTitle(current)} links=${Object.fromEntries(tabs.map((name) => [tabTitle(name), href("apps", app, name)]))} />
    ${current === "project"
      // It also works before the first deployment, which may be waiting for approval.
      ? html`<${Project} me=${me} app=${app} />`
      : html`<${Loaded} from=${polled}>${(detail) => html`
          <${TABS[current]} key="${current} ${query}" me=${me} app=${app} detail=${detail} query=${query} />`}
        <//>`}
  <//>`;
}
