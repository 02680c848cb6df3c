// Live events of the cluster, or of one app.

import { EventReader } from "../lib/lines.js";
import { html, useMemo } from "../lib/ui.js";
import { Page, Text } from "../parts/basics.js";
import { Feed } from "../parts/feed.js";

const TONES = [
  ["bad", /failed$|^host_(dead|gone)$|^rollout_paused$/],
  ["warn", /suspect$|unready$|restarting$|^roll(back|ed)|waits$|held$|^not_|^took_over$/],
  ["good", /_ready$|_done$|_alive$|^backed_up$|^certificate_/],
];

const toneOf = (kind) => TONES.find(([, kinds]) => kinds.test(kind))?.[0] ?? "idle";

const event = ({ kind, host, message }) => html`
  <b class="event ${toneOf(kind)}" title="The host that reported it">${host}</b>
  <span class="prose"><${Text} text=${message} /></span>`;

export function EventFeed({ app }) {
  const reader = useMemo(() => new EventReader(app), [app]);
  return html`<${Feed} title="Recent events" what="events" path="/v1/events" reader=${reader} renderRow=${event} />`;
}

export const Events = () => html`<${Page} title="Events"><${EventFeed} /><//>`;
