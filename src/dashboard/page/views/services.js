// The services of an app with their replicas and updates. Restarts and scales them, and adds sites.

import { SLOW_MS, changesApp, useClusterPoll } from "../lib/cluster.js";
import { count } from "../lib/format.js";
import { rolloutState, serviceState } from "../lib/health.js";
import { usePoll } from "../lib/poll.js";
import { html, useState } from "../lib/ui.js";
import { Card, Empty, Facts, Meter, Notice } from "../parts/basics.js";
import { FailureOutput } from "../parts/output.js";
import { AppAction } from "../parts/plan.js";
import { Replicas } from "../parts/replicas.js";
import { AddSite } from "../parts/site.js";
import { SiteLink } from "./sites.js";

export function Services({ me, app, detail }) {
  const [action, setAction] = useState(null);
  const isEditable = usePoll("/v1/git", SLOW_MS).data?.every((source) => source.app !== app);
  const close = () => setAction(null);
  const { summary, services, replicas, warnings = [] } = detail;
  const replicasOf = (name) => replicas.filter((one) => one.replica.service === name);
  const others = replicas.filter((one) => !services.some(({ service }) => service === one.replica.service));
  // Only failures change the order, so that cards stay in place during an update.
  const fails = (service) => Number(serviceState(service, replicasOf(service.service), app).tone === "bad");
  const name = action?.service.service;
  return html`
    ${summary.conflicts.length > 0 && html`<${Notice} tone="warn"
      text="This app was changed in two places at once, and revision ${summary.sequence} won."
      hint="Deploy again to confirm which one should run." />`}
    ${warnings.map((text) => html`<${Notice} tone="warn" text=${text} />`)}
    ${services.toSorted((a, b) => fails(b) - fails(a)).map((service) => html`<${Service} key=${service.service} me=${me} app=${app} service=${service}
      replicas=${replicasOf(service.service)} isEditable=${isEditable} onAction=${changesApp(me, app) && ((kind) => setAction({ kind, service }))} />`)}
    ${others.length > 0 && html`<${Card} title="Other containers"><${Replicas} me=${me} label="Other containers" replicas=${others} /><//>`}
    ${!services.length && !others.length && html`<${Empty}>This app has no running services.<//>`}
    ${action?.kind === "scale" && html`<${Scale} app=${app} service=${action.service} onClose=${close} />`}
    ${action?.kind === "site" && html`<${AddSite} app=${app} service=${action.service} onClose=${close} />`}
    ${action?.kind === "restart" && html`<${AppAction} app=${app} title="Restart ${name}" confirm="Restart"
      request=${{ action: "restart", services: [name] }} onClose=${close} />`}`;
}

const LOOPBACK = /^(127\.|localhost$|\[?::1\]?$)/;

/** Returns the host name at which this browser probably reaches a published port. */
function addressOf({ host_ip: ip, mode }, replicas, hosts) {
  if (ip && !["0.0.0.0", "::"].includes(ip)) return !LOOPBACK.test(ip) && (ip.includes(":") ? `[${ip}]` : ip);
  if (mode !== "host" && !LOOPBACK.test(location.hostname)) return location.hostname;
  return hosts?.find((host) => replicas.some((replica) => replica.ready && replica.host === host.name))?.address.replace(/:\d+$/, "");
}

function Ports({ me, ports, replicas }) {
  const hosts = useClusterPoll(me, "/v1/nodes", SLOW_MS).data;
  return html`<span class="links">${ports.map((port) => {
    const { published, target, protocol } = port;
    const address = protocol === "tcp" && addressOf(port, replicas, hosts);
    const url = address ? `${String(target).endsWith("443") ? "https" : "http"}://${address}:${published}/` : "";
    return html`<span><${SiteLink} url=${url} text="${published} → ${target}/${protocol}" /></span>`;
  })}</span>`;
}

function Service({ me, app, service, replicas, isEditable, onAction }) {
  const { service: name, ready, wanted, urls = [], ports, scaling } = service;
  const rollout = rolloutState(service, app);
  const actions = onAction && html`
    ${isEditable && html`<button aria-label="Add a site to ${name}" onClick=${() => onAction("site")}>Add a site</button>`}
    <button aria-label="Scale ${name}" onClick=${() => onAction("scale")}>Scale</button>
    <button aria-label="Restart ${name}" onClick=${() => onAction("restart")}>Restart</button>`;
  const facts = {
    Replicas: `${ready} of ${wanted} ready`,
    Sites: urls.length && html`<span class="links">${urls.map((url) => html`<${SiteLink} url=${url} />`)}</span>`,
    Ports: ports.length && html`<${Ports} me=${me} ports=${ports} replicas=${replicas} />`,
    Autoscaling: scaling && `${scaling.min} to ${count(scaling.max, "replica")}${scaling.hold ? `; on hold: ${scaling.hold}` : ""}`,
  };
  return html`<${Card} title=${name} state=${serviceState(service, replicas, app)} actions=${actions}>
    <${Facts} facts=${facts} />
    <div role="status">
      ${rollout && html`<${Notice} tone=${rollout.tone} text=${rollout.text}>
        ${service.rollout.stage === "rolling" && html`<${Meter} value=${service.rollout.updated} max=${service.rollout.total} />`}
      <//>`}
    </div>
    <${FailureOutput} app=${app} service=${service} replicas=${replicas} />
    ${replicas.length > 0 && html`<${Replicas} me=${me} label="Replicas of ${name}" replicas=${replicas} />`}
  <//>`;
}

function Scale({ app, service: { service, wanted }, onClose }) {
  const [text, setText] = useState(String(wanted));
  const valid = /^\d{1,9}$/.test(text);
  const request = valid ? { action: "scale", service, replicas: Number(text) } : null;
  return html`<${AppAction} app=${app} title="Scale ${service}" confirm="Scale" request=${request} onClose=${onClose}>
    <label class="field">Replicas
      <input type="number" min="0" autofocus value=${text} aria-invalid=${!valid} onInput=${(event) => setText(event.target.value)} />
    </label>
    ${!valid && html`<${Notice} tone="bad" role="alert" text="Enter a whole number, 0 or more." />`}
  <//>`;
}
