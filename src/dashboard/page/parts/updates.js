// Services for which a registry has a newer image, and what their policies do about it.

import { postSlowly } from "../lib/api.js";
import { SLOW_MS, changesApp, deploys } from "../lib/cluster.js";
import { count } from "../lib/format.js";
import { refresh, usePoll } from "../lib/poll.js";
import { href } from "../lib/route.js";
import { html, useState } from "../lib/ui.js";
import { UpdateImages } from "./actions.js";
import { Badge, Card, ErrorNotice, Loaded, Notice, Table, Text, Time } from "./basics.js";

const PATH = "/v1/images/outdated";

function newer({ newer_digest: digest, patch, minor, major }) {
  const tags = Object.entries({ patch, minor, major }).filter(([, tag]) => tag);
  return [...(digest ? ["new digest"] : []), ...tags.map(([step, tag]) => `${tag} (${step})`)];
}

const COLUMNS = {
  Service: ({ app, service }) => html`<a href=${href("apps", app)}>${app}/${service}</a>`,
  Image: ({ image }) => html`<code>${image}</code>`,
  Newer: (one) => newer(one).join(", ") || "unknown",
  Policy: ({ level, status }) => html`<${Badge} tone=${level === "off" ? "idle" : "good"} label=${level} />
    ${status && html`<p class="hint"><${Text} text=${status} /></p>`}`,
  Checked: ({ checked }) => html`<${Time} at=${checked} />`,
};

function Outdated({ me, services }) {
  const [updating, setUpdating] = useState(null);
  const git = usePoll("/v1/git", SLOW_MS).data;
  const action = ({ app, newer_digest: digest }) => changesApp(me, app) && git?.every((source) => source.app !== app) && (digest
    ? html`<button aria-label="Update ${app}" onClick=${() => setUpdating(app)}>Update</button>`
    : html`<a class="button" aria-label="Edit ${app}" href=${href("deploy", app)}>Edit</a>`);
  const problems = new Set(services.map((one) => one.problem).filter(Boolean));
  const unchecked = services.filter((one) => one.digest && !one.checked).length;
  const rows = services.filter((one) => newer(one).length || (one.digest && one.checked && one.status));
  const gap = unchecked > 0 && `${count(unchecked, "service")} ${unchecked === 1 ? "has" : "have"} not been checked.`;
  return html`${[...problems].map((text) => html`<${Notice} tone="warn" text=${text} />`)}
    <${Table} label="Newer images" columns=${{ ...COLUMNS, Actions: deploys(me) && action }} rows=${rows} rowKey=${(one) => `${one.app}/${one.service}`}
      empty=${gap || "No newer images are known."} />
    ${updating && html`<${UpdateImages} app=${updating} onClose=${() => setUpdating(null)} />`}
    ${gap && rows.length > 0 && html`<p class="empty">${gap}</p>`}`;
}

export function Updates({ me }) {
  const images = usePoll(PATH, SLOW_MS / 2);
  const [{ busy, error }, setCheck] = useState({});
  const check = async () => {
    setCheck({ busy: true });
    setCheck(await postSlowly("/v1/images/check", {}).then(() => ({}), (failure) => ({ error: failure })));
    refresh((path) => path === PATH);
  };
  const action = deploys(me) && html`<button disabled=${busy} onClick=${check}>${busy ? "Checking…" : "Check now"}</button>`;
  return html`<${Card} title="Newer images" actions=${action}>
    ${error && html`<${ErrorNotice} error=${error} />`}
    <${Loaded} from=${images}>${({ services }) => html`<${Outdated} me=${me} services=${services} />`}<//>
  <//>`;
}
