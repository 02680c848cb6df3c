// Web addresses and their certificates.

import { now } from "../lib/api.js";
import { NORMAL_MS, useAppDetails } from "../lib/cluster.js";
import { siteState, worstFirst } from "../lib/health.js";
import { usePoll } from "../lib/poll.js";
import { href } from "../lib/route.js";
import { html } from "../lib/ui.js";
import { Badge, Card, Facts, Loaded, Notice, Page, Table, Text, Time } from "../parts/basics.js";

const ORIGINS = { none: "none", service: "from the service", local: "cluster authority", acme: "ACME", own: "uploaded" };

/** Links to a site. Wildcards and anything that is not HTTP stay text. */
export function SiteLink({ url, text = url }) {
  return /^https?:\/\/[^*]+$/.test(url) ? html`<a href=${url} target="_blank" rel="noopener noreferrer">${text}</a>` : text;
}

const expiry = ({ expires }) => expires && html`<${Time} at=${expires} />`;

const SITE_COLUMNS = {
  Site: ({ host, certificate }) => html`<${SiteLink} url="${certificate === "none" ? "http" : "https"}://${host}" text=${host} />`,
  State: (site) => html`<${Badge} ...${site.state} />
    ${site.withheld && html`<p class="hint"><${Text} text=${site.withheld} /></p>`}
    ${site.problem && html`<p class="hint"><${Text} text=${site.problem} /></p>`}
    ${site.retry && html`<p class="hint">Next attempt <${Time} at=${site.retry} /></p>`}`,
  Service: ({ app, service }) => html`<a href=${href("apps", app)}>${app}/${service}</a>`,
  Certificate: ({ certificate, issuer }) => `${ORIGINS[certificate] ?? certificate}${issuer ? ` (${issuer})` : ""}`,
  Expires: expiry,
};

const CERTIFICATE_COLUMNS = { Names: (one) => one.hosts.join(", "), Issuer: (one) => one.issuer, Expires: expiry };

export function Sites() {
  const ingress = usePoll("/v1/ingress", 2 * NORMAL_MS);
  const apps = usePoll("/v1/apps", NORMAL_MS);
  const details = useAppDetails(apps.data?.filter(({ app }) => ingress.data?.sites.some((site) => site.app === app)));
  const withState = (site) => ({ ...site, state: siteState(site, now(), details) });
  return html`<${Page} title="Sites">
    <${Loaded} from=${ingress}>${({ sites, certificates, acme, problems = {} }) => html`
      ${Object.entries(problems).map(([host, texts]) => html`
        <${Notice} tone="warn" text="Host \`${host}\` does not serve all sites" hint=${texts.join("; ")} />`)}
      <${Card} title="Web addresses">
        <${Table} label="Web addresses" columns=${SITE_COLUMNS} rows=${worstFirst(sites.map(withState), (site) => site.state.tone)}
          empty="No sites yet. Open an app and choose “Add a site”, or add \`x-ingress: example.org\` to a service." />
      <//>
      ${certificates.length > 0 && html`<${Card} title="Uploaded certificates">
        <${Table} label="Uploaded certificates" columns=${CERTIFICATE_COLUMNS} rows=${certificates} />
      <//>`}
      ${acme && html`<${Card} title="ACME account"><${Facts} facts=${{ Email: acme.email, Directory: acme.directory }} /><//>`}`}
    <//>
  <//>`;
}
