// The revisions of an app, with what each one changed. Rolls back to one of them.

import { appPath } from "../lib/api.js";
import { NORMAL_MS, changesApp } from "../lib/cluster.js";
import { usePoll } from "../lib/poll.js";
import { html, useState } from "../lib/ui.js";
import { Badge, Card, Loaded, Notice, Time } from "../parts/basics.js";
import { AppAction } from "../parts/plan.js";

/** Longer lists of changes are collapsed. */
const CHANGES_MAX = 5;

export function History({ me, app }) {
  const history = usePoll(appPath(app, "/history"), NORMAL_MS);
  const [target, setTarget] = useState(null);
  const onRollBack = changesApp(me, app) && setTarget;
  return html`<${Card} title="Revisions">
    <${Loaded} from=${history}>${(revisions) => html`<ol class="history">
      ${revisions.toSorted((a, b) => b.sequence - a.sequence).map((one) => html`
        <${Revision} key=${one.revision} revision=${one} onRollBack=${onRollBack} />`)}
    </ol>`}<//>
    ${target && html`<${AppAction} app=${app} title="Roll back to revision ${target.sequence}" confirm="Roll back"
      request=${{ action: "rollback", revision: target.revision }} onClose=${() => setTarget(null)} />`}
  <//>`;
}

function Revision({ revision, onRollBack }) {
  const { sequence, counts, intent, command, by, host, at, undone, changes } = revision;
  const list = html`<ul class="changes">${changes.map(difference)}</ul>`;
  return html`<li>
    <div class="card-head">
      <div>
        <div class="title"><h3>Revision ${sequence}</h3>${counts && html`<${Badge} tone="good" label="current" />`}</div>
        <p class="hint"><code>${command}</code> ${by ? `by ${by}` : `on ${host}`}, <${Time} at=${at} /></p>
      </div>
      ${onRollBack && !counts && intent === "run" && html`
        <button aria-label="Roll back to revision ${sequence}" onClick=${() => onRollBack(revision)}>Roll back</button>`}
    </div>
    ${undone && html`<${Notice} tone="warn" text=${undone} />`}
    ${changes.length > CHANGES_MAX ? html`<details><summary>${changes.length} changes</summary>${list}</details>` : list}
  </li>`;
}

function difference({ service, key, before, after }) {
  const verb = (before === null && "added") || (after === null && "removed") || "changed";
  return html`<li>
    <span>${[service, key].filter(Boolean).join(" · ")} ${verb}</span>
    ${before && html`<del>${before}</del>`}${after && html`<ins>${after}</ins>`}
  </li>`;
}
