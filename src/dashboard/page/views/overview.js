// The first view: what needs attention, then apps and usage.

import { now } from "../lib/api.js";
import { NORMAL_MS, SLOW_MS, deploys, seesCluster, useAppDetails, useClusterPoll } from "../lib/cluster.js";
import { count, number, sentence, sum } from "../lib/format.js";
import * as health from "../lib/health.js";
import { usePoll } from "../lib/poll.js";
import { href } from "../lib/route.js";
import { html, useState } from "../lib/ui.js";
import { Badge, Card, Empty, Icon, Loaded, Meter, Page, Text } from "../parts/basics.js";
import { Graphs } from "../parts/graphs.js";

const PROBLEMS_MAX = 6;
const APPS_MAX = 12;

export const DeployLink = ({ me }) => deploys(me) && html`<a class="button primary" href=${href("deploy")}>Deploy an app</a>`;

export function Overview({ me }) {
  const sources = {
    apps: usePoll("/v1/apps", NORMAL_MS),
    hosts: useClusterPoll(me, "/v1/nodes", NORMAL_MS),
    sites: usePoll("/v1/ingress", SLOW_MS / 2),
    backups: useClusterPoll(me, "/v1/volumes/backups", SLOW_MS / 2),
    alerts: useClusterPoll(me, "/v1/alerts", SLOW_MS / 2),
    "Git sources": usePoll("/v1/git", SLOW_MS / 4),
  };
  const { apps, hosts, sites, backups, alerts, "Git sources": git } = sources;
  const details = useAppDetails(apps.data);
  const detailOf = (app) => details.get(app.app)?.detail;
  const problems = [
    ...(hosts.data ?? []).flatMap(health.hostProblems),
    ...(apps.data ?? []).flatMap((app) => health.appProblems(app, detailOf(app))),
    ...(sites.data ? health.siteProblems(sites.data, now()) : []),
    ...(backups.data ? health.backupProblems(backups.data) : []),
    ...(alerts.data ? health.alertProblems(alerts.data) : []),
    ...(git.data ?? []).flatMap(health.gitProblems),
  ];
  const unknown = Object.keys(sources).filter((name) => sources[name].error);
  if (!apps.error && apps.data?.some((app) => details.get(app.app)?.error)) unknown.push("some apps");
  const expected = seesCluster(me) ? Object.values(sources) : [apps, sites, git];
  const checking = expected.some((source) => !source.data) || apps.data.some((app) => !details.has(app.app));

  return html`<${Page} title="Overview" actions=${html`<${DeployLink} me=${me} />`}>
    <${Attention} problems=${health.worstFirst(problems, (one) => one.tone)} unknown=${unknown} checking=${checking} />
    ${apps.data && html`<${Totals} apps=${apps.data} hosts=${hosts.data} sites=${sites.data?.sites} />`}
    <${Card} title="Apps" actions=${apps.data?.length > APPS_MAX && html`<a href=${href("apps")}>All ${number(apps.data.length)} apps</a>`}>
      <${Loaded} from=${apps}>${(data) => html`<${AppTiles} apps=${data} detailOf=${detailOf} />`}<//>
    <//>
    ${seesCluster(me) && html`<${Graphs} path="/v1/trends" total />`}
  <//>`;
}

/** Returns the tone, title and text of the headline. All is only well if everything could be checked. */
function verdict(problems, unknown, checking) {
  const gap = unknown.length ? `No current data about ${unknown.join(", ")}.` : "";
  const n = problems.filter((problem) => problem.tone !== "busy").length;
  if (n) return [problems[0].tone, `${count(n, "problem")} ${n === 1 ? "needs" : "need"} attention`, gap];
  if (gap) return ["idle", "Status unknown", gap];
  if (problems.length) return ["busy", `${count(problems.length, "update")} in progress`, ""];
  return checking ? ["idle", "Checking…", "No problems so far."] : ["good", "All is well", "Nothing needs your attention."];
}

function Attention({ problems, unknown, checking }) {
  const [all, setAll] = useState(false);
  const [tone, title, text] = verdict(problems, unknown, checking);
  return html`<section class="card attention" aria-label="Status">
    <div class="verdict ${tone}" role="status"><${Icon} name=${tone} /><div><h2>${title}</h2><p class="hint">${text}</p></div></div>
    <ul>
      ${(all ? problems : problems.slice(0, PROBLEMS_MAX)).map((problem) => html`<li key="${problem.title} ${problem.text}">
        <a class=${problem.tone} href=${problem.link}>
          <${Icon} name=${problem.tone} />
          <div>
            <strong><${Text} text=${problem.title} /></strong>
            ${problem.text && html`<p class="hint"><${Text} text=${sentence(problem.text)} /></p>`}
          </div>
        </a>
      </li>`)}
    </ul>
    ${problems.length > PROBLEMS_MAX && html`<p class="more">
      <button onClick=${() => setAll(!all)}>${all ? "Show fewer" : `Show all ${problems.length}`}</button>
    </p>`}
  </section>`;
}

function Totals({ apps, hosts, sites }) {
  const total = (section, title, part, whole) => html`<a class="card" href=${href(section)}>
    <span class="hint">${title}</span>
    <span class="figure">${number(part)} <small>of ${number(whole)}</small></span>
  </a>`;
  const isReady = (name) => apps.some((app) => app.app === name && app.ready >= app.wanted);
  const isServed = (site) => health.siteState(site, now()).tone !== "bad" && isReady(site.app);
  return html`<div class="totals">
    ${hosts && total("hosts", "Hosts reachable", hosts.filter((host) => host.liveness === "alive").length, hosts.length)}
    ${total("apps", "Apps ready", apps.filter((app) => app.ready >= app.wanted).length, apps.length)}
    ${total("apps", "Replicas ready", sum(apps, (app) => app.ready), sum(apps, (app) => app.wanted))}
    ${sites?.length > 0 && total("sites", "Sites without errors", sites.filter(isServed).length, sites.length)}
  </div>`;
}

function AppTiles({ apps, detailOf }) {
  if (!apps.length) return html`<${Empty}>No apps yet. They appear here after <code>muster up</code>.<//>`;
  const stateOf = (app) => health.appState(app, detailOf(app));
  return html`<ul class="tiles">
    ${health.worstFirst(apps, (app) => stateOf(app).tone).slice(0, APPS_MAX).map((app) => html`<li key=${app.app}>
      <a href=${href("apps", app.app)}>
        <span class="title"><strong>${app.app}</strong><${Badge} ...${stateOf(app)} /></span>
        <${Meter} value=${app.ready} max=${app.wanted} tone=${stateOf(app).tone} text="${app.ready} of ${app.wanted} ready" />
      </a>
    </li>`)}
  </ul>`;
}
