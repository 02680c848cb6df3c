// The actions on a whole app.

import { appPath, get, postSlowly } from "../lib/api.js";
import { managesApp } from "../lib/cluster.js";
import { html, useEffect, useLoaded, useState } from "../lib/ui.js";
import { Checkbox, Field, Notice } from "./basics.js";
import { AppAction } from "./plan.js";

const simple = (verb, action) => (props) => html`<${AppAction} ...${props} title="${verb} ${props.app}" confirm=${verb} request=${{ action }} />`;

export const UpdateImages = ({ app, onClose }) => html`<${AppAction} app=${app} title="Update the images of ${app}" confirm="Update"
  request=${{ action: "update_images" }} prepare=${() => postSlowly("/v1/images/check", { apps: [app] })} onClose=${onClose} />`;

function RollBack({ app, onClose }) {
  const { data, error } = useLoaded(() => get(appPath(app, "/history")));
  if (!data && !error) return null;
  const target = data?.find((one) => one.previous);
  return html`<${AppAction} app=${app} title="Roll back ${target ? `to revision ${target.sequence}` : app}" confirm="Roll back"
    request=${{ action: "rollback", revision: target?.revision ?? "previous" }} onClose=${onClose}>
    <${Notice} tone="idle" text="The data stays as it is." hint=${target?.snapshot && "To restore its local copy too, run `muster rollback --with-data`."} />
  <//>`;
}

function Remove({ me, app, git, onClose }) {
  const [volumes, setVolumes] = useState(false);
  const [typed, setTyped] = useState("");
  return html`<${AppAction} app=${app} title="Remove ${app}" confirm=${volumes ? "Remove and delete data" : "Remove"} danger
    locked=${volumes && typed.trim() !== app} request=${{ action: "remove", volumes }} onClose=${onClose}>
    ${git && html`<${Notice} tone="warn" text="The app follows a Git branch. Disconnect it first, or the next commit deploys it again." />`}
    ${managesApp(me, app) && html`<${Checkbox} label="Also delete its volumes" value=${volumes} onChange=${setVolumes} />`}
    ${volumes
      ? html`<${Notice} tone="bad" text="Its volumes, history and stored files are deleted. This cannot be undone." />
        <${Field} label="Type the app's name" value=${typed} onChange=${setTyped} />`
      : html`<${Notice} tone="warn" text="Named volumes and folders are kept. Anonymous volumes become local copies for 7 days. Files inside the containers are deleted."
          hint="For 30 days, \`muster rollback -p ${app}\` deploys it again." />`}
  <//>`;
}

const DIALOGS = {
  Start: simple("Start", "start"),
  Stop: simple("Stop", "stop"),
  "Restart all": simple("Restart", "restart"),
  "Update images": UpdateImages,
  "Roll back": RollBack,
  Remove,
};

/** On a phone, the buttons are folded away, and fold again when the `tab` changes. */
export function AppActions({ me, app, git, tab, detail: { summary, services, replicas } }) {
  const [open, setOpen] = useState(null);
  const [isUnfolded, setUnfolded] = useState(false);
  useEffect(() => setUnfolded(false), [tab]);
  const runs = services.some((service) => !service.held);
  const offered = {
    Start: services.some((service) => service.held) || replicas.some((replica) => replica.past?.stopped_by_hand),
    Stop: runs,
    "Restart all": runs,
    "Update images": services.length > 0 && !git,
    "Roll back": summary.sequence > 1,
    Remove: summary.intent === "run",
  };
  return html`<button class="unfold" aria-expanded=${isUnfolded} onClick=${() => setUnfolded(!isUnfolded)}>Actions</button>
    <div class="folded">${Object.keys(DIALOGS).map((name) => offered[name] && html`
      <button key=${name} class=${name === "Remove" ? "bad" : null} onClick=${() => setOpen(name)}>${name}</button>`)}
    </div>
    ${open && html`<${DIALOGS[open]} me=${me} app=${app} git=${git} onClose=${() => setOpen(null)} />`}`;
}
