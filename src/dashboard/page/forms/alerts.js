// The form for `muster alert add` and `rm`.

import { post } from "../lib/api.js";
import { duration } from "../lib/format.js";
import { html, useState } from "../lib/ui.js";
import { Checkbox, Field, Select } from "../parts/basics.js";
import { SettingsDialog, note, refusal, useFields, warning } from "./fields.js";

/** For each type its title, and an example of its URL. A command can only be added on a host. */
const TYPES = {
  ntfy: ["ntfy", "https://ntfy.sh/TOPIC"],
  webhook: ["Webhook, Slack or Discord", "https://example.org/hook"],
  email: ["Email", "smtp://USER:PASSWORD@HOST"],
  heartbeat: ["Heartbeat", "https://hc-ping.com/ID"],
};
const AFTER_SECONDS = 60;
const HINTS = { "--no-test": "correct the settings, or turn off “Send a test message”" };

function receiverOf({ type, url, to, from }) {
  if (type !== "email") return { type, url: url.trim() };
  const recipients = to.split(/[\s,]+/).filter(Boolean);
  return { type, smtp: url.trim(), from: from.trim() || (recipients[0] ?? ""), to: recipients };
}

function planOf(values, channels) {
  const [name, receiver] = [values.name.trim(), receiverOf(values)];
  const what = values.type === "heartbeat"
    ? note(`channel \`${name}\` gets no alerts, but a request every 30 s`, "so an outside service notices when the whole cluster is down")
    : note(`channel \`${name}\` gets a message when a problem has lasted ${duration(AFTER_SECONDS)}, and one when it is over`, "its URL is stored encrypted");
  const problems = [
    !name && refusal("the channel needs a name"),
    receiver.to?.length === 0 && refusal("an email needs a recipient"),
    what,
    values.test && note("it is only added if a test message can be sent"),
    channels.some((channel) => channel.name === name) && warning(`this replaces channel \`${name}\`, with its delay and thresholds`),
  ];
  return { problems: problems.filter(Boolean), request: { name, receiver, after_seconds: AFTER_SECONDS, test: values.test } };
}

async function add({ request }) {
  await post("/v1/alerts/channels/add", request);
  return { text: `${request.test ? "sent a test message; " : ""}channel \`${request.name}\` is stored` };
}

export function Form({ current: { channels }, onClose }) {
  const [removed, setRemoved] = useState("");
  const [values, field] = useFields({ name: channels.length ? "" : "alerts", type: "ntfy", url: "", to: "", from: "", test: true });
  const remove = () => post("/v1/alerts/channels/remove", { name: removed }).then(() => ({ text: `channel \`${removed}\` is removed` }));
  const action = removed
    ? { confirm: "Remove channel", danger: true, plan: () => ({ problems: [warning(`channel \`${removed}\` gets no more messages`)] }), apply: remove }
    : { confirm: "Add channel", plan: values.url.trim() && (() => planOf(values, channels)), apply: add };
  return html`<${SettingsDialog} title="Alerts" ...${action} input=${JSON.stringify([removed, values])} hints=${HINTS} onClose=${onClose}>
    ${channels.length > 0 && html`<${Select} label="Action" value=${removed} onChange=${setRemoved}
      options=${[["", "Add or replace a channel"], ...channels.map(({ name }) => [name, `Remove ${name}`])]} />`}
    ${!removed && html`<${Field} label="Name" ...${field("name")} />
      <${Select} label="Type" options=${Object.entries(TYPES).map(([type, [title]]) => [type, title])} ...${field("type")} />
      <${Field} label=${values.type === "email" ? "Mail server" : "URL"} size="40" placeholder=${TYPES[values.type][1]} ...${field("url")} />
      ${values.type === "email" && html`<${Field} label="Recipients" size="40" ...${field("to")} />
        <${Field} label="Sender" size="40" placeholder="The first recipient" ...${field("from")} />`}
      <${Checkbox} label="Send a test message" ...${field("test")} />`}
  <//>`;
}
