// The first view: what needs attention, then apps and usage.

import { now } from "../lib/api.js";
import { NORMAL_MS, SLOW_MS, deploys, seesCluster, useAppDetails, useClusterPoll } from "../lib/cluster.js";
import { UNKNOWN, count, number, sentence, sum } from "../lib/format.js";
import * as health from "../lib/health.js";
import { usePoll } from "../lib/poll.js";
import { href } from "../lib/route.js";
import { html, useState } from "../lib/ui.js";
import { Badge, Card, Empty, Icon, Loaded, Meter, Page, Text } from "../parts/basics.js";
import { Graphs } from "../parts/graphs.js";
import { Protection, protections, unreachableProblems, useCopies } from "../parts/protection.js";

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
    "floating addresses": useClusterPoll(me, "/v1/networks/addresses", SLOW_MS / 2),
    "Git sources": usePoll("/v1/git", SLOW_MS / 4),
  };
  const { apps, hosts, sites, backups, alerts, "floating addresses": addresses, "Git sources": git } = sources;
  const liveness = hosts.data?.map((host) => host.liveness).join();
  const details = useAppDetails(apps.data, `${liveness} ${alerts.data?.open.length}`);
  const detailOf = (app) => details.get(app.app)?.detail;
  const copies = useCopies(me, hosts.data, `${backups.at} ${liveness} ${apps.data?.map((app) => `${app.revision} ${app.ready}`)}`);
  const rows = protections({ backups, copies, alerts, addresses, hosts: hosts.data });
  const found = [
    ...(hosts.data ?? []).flatMap(health.hostProblems),
    ...(apps.data ?? []).flatMap((app) => health.appProblems(app, detailOf(app))),
    ...(sites.data ? health.siteProblems(sites.data, now(), details) : []),
    ...(backups.data ? [...health.backupProblems(backups.data), ...unreachableProblems(backups.data)] : []),
    ...(addresses.data ?? []).flatMap(health.addressProblems),
    ...(git.data ?? []).flatMap(health.gitProblems),
  ];
  const problems = alerts.data ? health.withAlerts(found, alerts.data) : found;
  const unknown = Object.keys(sources).filter((name) => sources[name].error);
  if (!apps.error && apps.data?.some((app) => details.get(app.app)?.error)) unknown.push("some apps");
  const expected = seesCluster(me) ? Object.values(sources) : [apps, sites, git];
  const checking = expected.some((source) => !source.data) || apps.data.some((app) => !details.has(app.app));

  return html`<${Page} title="Overview" actions=${html`<${DeployLink} me=${me} />`}>
    <${Attention} problems=${health.worstFirst(problems, (one) => one.tone)} unknown=${unknown} checking=${checking} rows=${rows} />
    ${apps.data && html`<${Totals} apps=${apps} hosts=${hosts} sites=${sites} details=${details} />`}
    <${Card} title="Apps" actions=${apps.data?.length > APPS_MAX && html`<a href=${href("apps")}>All ${number(apps.data.length)} apps</a>`}>
      <${Loaded} from=${apps}>${(data) => html`<${AppTiles} apps=${data} detailOf=${detailOf} />`}<//>
    <//>
    <${Protection} me=${me} rows=${rows} nHosts=${hosts.data?.length} />
    ${seesCluster(me) && html`<${Graphs} path="/v1/trends" total />`}
  <//>`;
}

/** Returns the tone, title and text of the headline. All is only well if everything could be checked. */
function verdict(problems, unknown, checking, rows) {
  const gap = unknown.length ? `No current data about ${unknown.join(", ")}.` : "";
  const n = problems.filter((problem) => problem.tone !== "busy").length;
  if (n) return [problems[0].tone, `${count(n, "problem")} ${n === 1 ? "needs" : "need"} attention`, gap];
  if (gap) return ["idle", "Status unknown", gap];
  if (problems.length) return ["busy", `${count(problems.length, "update")} in progress`, ""];
  if (checking) return ["idle", "Checking…", "Not everything has answered yet."];
  const weak = rows.filter(({ tone }) => tone === "warn" || tone === "bad").map(({ title }) => title.toLowerCase());
  return ["good", "All is well", weak.length ? `No failure is known, but protection is incomplete: ${weak.join(", ")}.` : "Nothing needs your attention."];
}

function Attention({ problems, unknown, checking, rows }) {
  const [all, setAll] = useState(false);
  const [tone, title, text] = verdict(problems, unknown, checking, rows);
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

/** A figure whose source has not answered is shown as unknown. */
function Totals({ apps, hosts, sites, details }) {
  const total = (section, title, isKnown, part, whole, rest = "") => html`<a class="card" href=${href(section)}>
    <span class="hint">${title}</span>
    <span class="figure">${isKnown ? number(part) : UNKNOWN} <small>of ${number(whole)}${rest}</small></span>
  </a>`;
  const active = apps.data.filter((app) => app.intent === "run" && app.wanted > 0);
  const nIdle = apps.data.length - active.length;
  const states = (sites.data?.sites ?? []).map((site) => health.siteState(site, now(), details));
  const areSitesKnown = !sites.error && !apps.error && states.every(({ label }) => label !== "unknown");
  return html`<div class="totals">
    ${hosts.data && total("hosts", "Hosts reachable", !hosts.error, hosts.data.filter((host) => host.liveness === "alive").length, hosts.data.length)}
    ${total("apps", "Apps ready", !apps.error, active.filter((app) => app.ready >= app.wanted).length, active.length, nIdle ? `, ${number(nIdle)} stopped` : "")}
    ${total("apps", "Replicas ready", !apps.error, sum(active, (app) => Math.min(app.ready, app.wanted)), sum(active, (app) => app.wanted))}
    ${states.length > 0 && total("sites", "Sites ready", areSitesKnown, states.filter((one) => one.isReady).length, states.length)}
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
