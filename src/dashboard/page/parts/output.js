// The last lines of a container that has failed.

import { send } from "../lib/api.js";
import { html, useLoaded } from "../lib/ui.js";

const TAIL = 20;

/** Returns the id of the container that explains why a service fails: that of its update, or else of a replica. */
function failedContainer({ rollout }, replicas) {
  const fails = ({ current, phase, health }) => current && (["failed", "backoff"].includes(phase) || health === "unhealthy");
  return rollout?.failed_container ?? replicas.find(fails)?.past?.id;
}

async function lastLines(app, service, container) {
  const response = await send("POST", "/v1/logs", { app, services: [service], tail: TAIL, notes: true, previous: "also" });
  const items = (await response.text()).split("\n").filter(Boolean).map((text) => JSON.parse(text));
  return items.filter(({ line }) => line && container.startsWith(line.container)).map(({ line }) => line.line);
}

function Lines({ app, service, container, version }) {
  const lines = useLoaded(() => lastLines(app, service, container), `${container}/${version}`).data ?? [];
  return lines.length > 0 && html`<pre class="last-output" aria-label="Last output of ${service}">${lines.join("\n")}</pre>`;
}

export function FailureOutput({ app, service, replicas }) {
  const container = failedContainer(service, replicas);
  const version = replicas.find((replica) => replica.past?.id === container)?.restarts;
  return container ? html`<${Lines} app=${app} service=${service.service} container=${container} version=${version} />` : null;
}
