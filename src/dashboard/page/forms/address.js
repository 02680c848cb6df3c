// The form for `muster network address add` and `rm`.

import { post } from "../lib/api.js";
import { html, useState } from "../lib/ui.js";
import { Field, Select } from "../parts/basics.js";
import { SettingsDialog, note, refusal, warning } from "./fields.js";

function isAddress(text) {
  if (text.includes(":")) return /^[\da-f:.]+$/i.test(text) && URL.canParse(`http://[${text}]`);
  const parts = text.split(".");
  return parts.length === 4 && parts.every((part) => /^(0|[1-9]\d{0,2})$/.test(part) && part < 256);
}

function problemOf(address, current) {
  if (!isAddress(address)) return refusal("this is not an IP address", "use one without a prefix length, such as `192.168.1.50`");
  // Adding it again would drop its hosts and its command.
  if (current.some((one) => one.address === address)) return refusal(`\`${address}\` is a floating address already`);
  return note(
    `checks that no other machine uses \`${address}\`, and lets one host hold it; it moves to another when that host fails`,
    "published ports and sites answer on it; point your router's port forwarding and your DNS records at it",
  );
}

async function add(address) {
  const { holder, unavailable = {} } = await post("/v1/networks/addresses/add", { address });
  const warnings = Object.entries(unavailable).map(([host, reason]) => `\`${host}\` cannot take over: ${reason}`);
  return { text: `floating address \`${address}\` is on \`${holder}\``, warnings };
}

export function Form({ current, onClose }) {
  const [removed, setRemoved] = useState("");
  const [typed, setTyped] = useState("");
  const address = typed.trim();
  const remove = () => post("/v1/networks/addresses/remove", { address: removed }).then(() => ({ text: `floating address \`${removed}\` was removed` }));
  const loss = warning(`ports, sites and this dashboard stop answering on \`${removed}\``);
  const action = removed
    ? { confirm: "Remove address", danger: true, plan: () => ({ problems: [loss] }), apply: remove }
    : { confirm: "Add address", plan: address && (() => ({ problems: [problemOf(address, current)] })), apply: () => add(address) };
  return html`<${SettingsDialog} title="Floating address" ...${action} input="${removed} ${address}" onClose=${onClose}>
    ${current.length > 0 && html`<${Select} label="Action" value=${removed} onChange=${setRemoved}
      options=${[["", "Add an address"], ...current.map((one) => [one.address, `Remove ${one.address}`])]} />`}
    ${!removed && html`<${Field} label="Address" placeholder="192.168.1.50" value=${typed} onChange=${setTyped} />
      <p class="hint">An unused address in the hosts' subnet, outside the range of your DHCP server.</p>`}
  <//>`;
}
