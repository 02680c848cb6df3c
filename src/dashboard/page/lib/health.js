// Decides how hosts, apps and replicas are doing, and what needs attention. Pure.
//
// A state is `{tone, label}` and a problem is `{tone, title, text, link}`. The tones are `bad`, `warn`, `busy`, `good`
// and `idle`.

import { count, relative, replicaName, shortCommit } from "./format.js";
import { href } from "./route.js";

const TONES = ["bad", "warn", "busy", "good", "idle"];
/** Certificates are renewed long before this, so one that expires sooner needs attention. */
const EXPIRY_SECONDS = 7 * 86400;

const state = (tone, label) => ({ tone, label });

/** Returns the items with the worst tone first. */
export function worstFirst(items, toneOf) {
  const ranked = items.map((item) => [TONES.indexOf(toneOf(item)), item]);
  return ranked.sort((a, b) => a[0] - b[0]).map(([, item]) => item);
}

export function hostState(host) {
  if (host.boot?.shutting_down) return host.liveness === "dead" ? state("bad", "shut down") : state("busy", "shutting down");
  if (host.liveness === "dead") return state("bad", "unreachable");
  if (host.liveness === "suspect") return state("warn", "not answering");
  if (hostProblems(host).length) return state("warn", "degraded");
  if (host.availability === "drain") return host.replicas ? state("busy", "draining") : state("idle", "drained");
  return state("good", "active");
}

export function hostProblems(host) {
  const problem = (tone, title, text) => ({ tone, title, text, link: href("hosts", host.name) });
  const name = `Host \`${host.name}\``;
  if (host.boot?.shutting_down) {
    const [tone, text] = host.liveness === "dead" ? ["bad", "has shut down"] : ["warn", "is shutting down"];
    return [problem(tone, `${name} ${text}`, "after a reboot, it rejoins the cluster by itself")];
  }
  if (host.liveness !== "alive") {
    const tone = host.liveness === "dead" ? "bad" : "warn";
    return [problem(tone, `${name} does not answer`, "it is down, or the network to it is broken")];
  }
  return [
    host.disk_full && problem("bad", `${name} has a full disk`, "Docker has no space for another image"),
    host.state_disk_failing && problem("bad", `${name} cannot save the cluster's state`, "check its disk"),
    ...(host.state_problems ?? []).map((text) => problem("warn", `${name} has a problem`, `the agent ${text}`)),
    ...(host.ingress_problems ?? []).map((text) => problem("warn", `${name} does not serve all sites`, text)),
  ].filter(Boolean);
}

const isFailing = (replica) =>
  !replica.held && (replica.stuck || replica.health === "unhealthy" || ["failed", "backoff"].includes(replica.phase));

export function replicaState(replica) {
  if (replica.held) return state("idle", replica.held);
  if (replica.phase === "completed") return state("idle", "completed");
  let label = replica.phase ?? "waiting";
  if (replica.phase === "backoff") label = "restarting";
  if (replica.phase === "running" && !replica.ready) label = "not ready";
  if (replica.phase === "running" && replica.ready && replica.health === "healthy") label = "healthy";
  if (replica.health === "unhealthy") label = "unhealthy";
  if (isFailing(replica)) return state("bad", label);
  return state(replica.ready ? "good" : "busy", label);
}

/** Returns `{tone, label, text}` for the update of a service, or null if there is none. */
export function rolloutState({ service, rollout }, app) {
  if (!rollout) return null;
  const { stage, from, updated, total, reason } = rollout;
  const progress = `${updated} of ${count(total, "replica")} updated`;
  const back = `${from ? ` to revision ${from}` : ""}${reason ? `: ${reason}` : ""}`;
  const command = (verb) => `\`muster rollout ${verb} -p ${app} ${service}\``;
  const decide = `continue with ${command("promote")}, or go back with ${command("abort")}`;
  const [tone, label, text] = {
    rolling: ["busy", "updating", progress],
    canary: ["warn", "canary waiting", `${progress}; ${decide}`],
    paused: ["bad", "update paused", `${progress}${reason ? `: ${reason}` : ""}; ${decide}`],
    rolling_back: ["warn", "rolling back", `the update failed and is being rolled back${back}`],
    rollback_paused: ["bad", "rollback failed", `the update failed, and so did the rollback${back}`],
    rolled_back: ["warn", "rolled back", `the update was rolled back${back}`],
  }[stage] ?? ["warn", stage, progress];
  return { tone, label, text };
}

export function serviceState(service, replicas, app) {
  if (service.held) return state("idle", service.held);
  if (service.rollout) return rolloutState(service, app);
  if (replicas.some(isFailing)) return state("bad", service.ready ? "degraded" : "failing");
  if (!service.wanted) return state("idle", "stopped");
  if (service.completed === service.wanted) return state("idle", "completed");
  return service.ready < service.wanted ? state("busy", "starting") : state("good", "running");
}

/** `detail` is undefined until it has been loaded. */
export function appState(app, detail) {
  if (app.intent !== "run") return state("busy", "removing");
  const rollouts = (detail?.services ?? []).map((service) => rolloutState(service, app.app)).filter(Boolean);
  if (rollouts.length) return worstFirst(rollouts, (one) => one.tone)[0];
  if (detail?.failed || detail?.replicas.some(isFailing)) return state("bad", app.ready ? "degraded" : "failing");
  if (!app.wanted) return state("idle", "stopped");
  if (app.ready < app.wanted) return state("warn", "not ready");
  return detail && !detail.settled ? state("busy", "settling") : state("good", "running");
}

/** Returns the failover of the last day that lost writes, or may have. The agent gives it as the reason of a replica. */
function lossyFailover(app, detail) {
  const isLossy = ({ reason }) =>
    reason?.startsWith("failed over from") && !/ with (every commit|its original data)/u.test(reason);
  const replica = detail?.replicas.find(isLossy);
  return replica && failover(app, `\`${replicaName(replica.replica)}\` ${replica.reason}`);
}

const failover = (app, text) => ({ tone: "warn", title: `\`${app}\` has failed over`, text, link: href("apps", app) });

export function appProblems(app, detail) {
  const problem = (tone, title, text) => ({ tone, title, text, link: href("apps", app.app) });
  const name = `\`${app.app}\``;
  const problems = [];
  for (const service of detail?.services ?? []) {
    const rollout = rolloutState(service, app.app);
    if (rollout) problems.push(problem(rollout.tone, `\`${app.app}/${service.service}\`: ${rollout.label}`, rollout.text));
  }
  const why = (replica) => `\`${replicaName(replica.replica)}\`: ${replica.reason ?? replicaState(replica).label}`;
  const failing = detail?.replicas.filter(isFailing) ?? [];
  if (failing.length) {
    problems.push(problem("bad", `${name} has ${count(failing.length, "failing replica")}`, why(failing[0])));
  } else if (!problems.length && app.intent === "run" && (app.ready < app.wanted || detail?.failed)) {
    const waiting = detail?.replicas.find((replica) => !replica.ready && !replica.held);
    const title = `${name} has ${app.ready} of ${count(app.wanted, "replica")} ready`;
    problems.push(problem(detail?.failed ? "bad" : "warn", title, waiting && why(waiting)));
  }
  if (app.conflicts.length) {
    const text = `revision ${app.sequence} won; deploy again to confirm which one should run`;
    problems.push(problem("warn", `${name} was changed in two places at once`, text));
  }
  return [
    ...problems,
    lossyFailover(app.app, detail),
    ...(detail?.reduced_protection ?? []).map((text) => problem("warn", `A failover of ${name} would lose commits`, text)),
    // These are about networks and snapshots.
    ...(detail?.warnings ?? []).map((text) => problem("warn", `${name} has a warning`, text)),
  ].filter(Boolean);
}

/** Returns the state of a site whose service cannot answer, or null. `entry` is the result of `useAppDetails`. */
function siteOutage(site, entry) {
  if (!entry?.detail || entry.error) return state("idle", "unknown");
  const service = entry.detail.services.find((one) => one.service === site.service);
  if (service?.held) return state("idle", service.held);
  // The next request starts a service that has scaled to zero.
  if (service?.wanted === 0) return service.scaling ? null : state("idle", "stopped");
  if (!(service?.ready > service?.completed)) return state("bad", "down");
  // A replica without a health check is ready although it listens on none of its ports.
  const isClosed = (text) => text.includes(`service \`${site.service}\` is running, but accepts no connections`)
    || text.startsWith(`site \`${site.host}\` leads to port`);
  return entry.detail.warnings?.some(isClosed) ? state("warn", "port closed") : null;
}

/** Returns a state with `isReady`, which needs a valid certificate and a replica that answers. */
export function siteState(site, now, details) {
  const outage = siteOutage(site, details.get(site.app));
  const certificate = certificateState(site, now);
  if (certificate.tone === "bad" && outage?.tone !== "bad") return certificate;
  return outage ?? (site.withheld ? state("warn", "withheld") : { ...certificate, isReady: true });
}

function certificateState(site, now) {
  if (site.expires && site.expires < now) return state("bad", "expired");
  if (site.problem) return state("bad", "failing");
  if (site.expires && site.expires < now + EXPIRY_SECONDS) return state("warn", "expires soon");
  if (site.certificate === "none") return state("idle", "HTTP only");
  return state("good", "HTTPS");
}

export function siteProblems(ingress, now, details) {
  // The names of the dashboard have certificates, but no app.
  return [...ingress.sites, ...(ingress.dashboard ?? [])].flatMap((site) => {
    const problem = (tone, title, text) => ({ tone, title, text, link: href("sites") });
    const name = `\`${site.host}\``;
    const { tone } = certificateState(site, now);
    const expiry = `it ${site.expires < now ? "expired" : "expires"} ${relative(site.expires, now)}`;
    const isDown = siteOutage(site, details.get(site.app))?.tone === "bad";
    return [
      isDown && problem("bad", `${name} is down`, `no replica of \`${site.app}/${site.service}\` is ready`),
      site.withheld && problem("warn", `${name} is not served as configured`, site.withheld),
      (tone === "bad" || tone === "warn") && problem(tone, `The certificate of ${name} needs attention`, site.problem ?? expiry),
    ].filter(Boolean);
  });
}

export function addressProblems({ address, problem: text }) {
  return text ? [{ tone: "bad", title: `Floating address \`${address}\` does not work`, text, link: href("hosts") }] : [];
}

export function backupProblems({ hosts, apps = [], settings_failure: settingsFailure }) {
  const problem = (tone, title, text) => text && { tone, title, text, link: href("storage") };
  return [
    ...hosts.flatMap(({ host, problem: text, volumes }) => [
      problem("warn", `Host \`${host}\` cannot remove old backups`, text),
      ...volumes.map(({ volume, failure }) => problem("bad", `The backup of \`${volume}\` failed`, failure && `on \`${host}\`: ${failure}`)),
    ]),
    ...apps.flatMap(({ app, failure, test_failure: testFailure, unfinished_restore: command }) => [
      problem("bad", `The backup of the definition of \`${app}\` failed`, failure),
      problem("bad", `The test restore of \`${app}\` failed`, testFailure),
      problem("warn", `The restore of \`${app}\` is unfinished`, command && unfinishedHint(command)),
    ]),
    problem("bad", "The backup of the cluster's settings failed", settingsFailure),
  ].filter(Boolean);
}

export const unfinishedHint = (command) => `its services wait for their data; if the restore was interrupted, continue it with \`${command}\``;

export function gitProblems({ app, error, pending_commit: pending, drift }) {
  const problem = (tone, title, text) => ({ tone, title, text, link: href("apps", app, "project") });
  return [
    error && problem("bad", `\`${app}\` cannot be deployed from Git`, error),
    pending && problem("warn", `\`${app}\` is waiting for approval`, `commit \`${shortCommit(pending)}\` is not deployed yet`),
    drift?.length && problem("warn", `\`${app}\` differs from Git`, drift[0]),
  ].filter(Boolean);
}

/** Returns the `found` problems, with channels that fail and the open alerts that no other check covers. */
export function withAlerts(found, { channels, open }) {
  const failing = channels.filter(({ failures }) => failures?.length).map(({ name, failures: [{ host, reason }] }) =>
    ({ tone: "bad", title: `Channel \`${name}\` gets no messages`, text: `\`${host}\`: ${reason}`, link: href("events") }));
  const own = openAlerts(open);
  // The alert about a failover also says where the old data is.
  const known = found.filter(({ title }) => !own.some((problem) => problem.title === title));
  // The other alerts have a check of their own, but all is not well while one is open.
  const isExplained = [...known, ...own].some(({ tone }) => tone !== "busy");
  const others = isExplained ? [] : open.map(({ message }) => ({ tone: "warn", title: "An alert is open", text: message, link: href("events") }));
  return [...known, ...failing, ...own, ...others];
}

function openAlerts(open) {
  return open.flatMap(({ kind, subject, message }) => {
    const [, name, topic] = /^(.+)\.(failover|standby|witness)$/.exec(subject) ?? [];
    if (topic === "failover" && kind === "host_down") return [failover(name, message)];
    if (topic) return [{ tone: "warn", title: `The protection of \`${name}\` is reduced`, text: message, link: href("storage") }];
    if (kind === "job_failed") {
      return [{ tone: "bad", title: `Job \`${subject}\` failed`, text: message, link: href("apps", subject.split("/")[0]) }];
    }
    // The subject of a threshold is like `h1:cpu>95`. The message has the usage of when it was sent.
    const [, host, what, limit] = /^([^:]+):(.+)>(\d+)$/.exec(subject) ?? [];
    if (!host) return [];
    const resource = { cpu: "CPU", memory: "memory" }[what] ?? `space on \`${what}\``;
    const text = `usage has passed the threshold of ${limit}%`;
    return [{ tone: "warn", title: `Host \`${host}\` is low on ${resource}`, text, link: href("hosts", host) }];
  });
}
