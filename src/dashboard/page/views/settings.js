// The image, variables and mounts of each service of an app.

import { appPath, get } from "../lib/api.js";
import { html, useLoaded, useState } from "../lib/ui.js";
import { Badge, Card, Facts, Loaded, Table } from "../parts/basics.js";

const SECRET = /\$\{muster-secret:([^}]*)\}/;
/** What the API returns for a value that this person may not see. */
const WITHHELD = "(secret)";

const MOUNT_COLUMNS = {
  Mount: ([target]) => html`<code>${target}</code>`,
  From: ([, { kind, source, read_only: readOnly }]) => html`${kind} ${source && html`<code>${source}</code>`}${readOnly && ", read-only"}`,
};

const value = (text) => text.split(SECRET).map((part, n) => (n % 2 ? html`<${Badge} tone="idle" label="secret" />` : html`<code>${part}</code>`));

export function Settings({ app, detail }) {
  const settings = useLoaded(() => get(appPath(app, "/settings")), detail.summary.revision);
  return html`<${Loaded} from=${settings}>${(all) => all.map((one) => html`<${Service} key=${one.service} ...${one} />`)}<//>`;
}

function Service({ service, image, environment, mounts }) {
  // Plain variables often have passwords too, and screens get shared.
  const [shown, setShown] = useState(false);
  const variables = Object.entries(environment);
  const columns = { Variable: ([name]) => html`<code>${name}</code>`, Value: ([, text]) => (shown ? value(text) : html`<span class="hint">hidden</span>`) };
  const toggle = variables.some(([, text]) => text !== WITHHELD) && html`<button onClick=${() => setShown(!shown)}>${shown ? "Hide" : "Show"} values</button>`;
  return html`<${Card} title=${service} actions=${toggle}>
    <${Facts} facts=${{ Image: html`<code>${image}</code>` }} />
    <div class="pairs">
      <${Table} label="Variables of ${service}" columns=${columns} rows=${variables} />
      <${Table} label="Mounts of ${service}" columns=${MOUNT_COLUMNS} rows=${Object.entries(mounts)} />
    </div>
  <//>`;
}
