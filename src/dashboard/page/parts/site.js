// The dialog that adds a site to a service. It edits the stored Compose file, and deploys it as the editor does.

import { ApiError } from "../lib/api.js";
import { Unsafe, addSite, siteText } from "../lib/ingress.js";
import { href } from "../lib/route.js";
import { html, useState } from "../lib/ui.js";
import { filesOf, loadSource } from "../views/edit.js";
import { Checkbox, Field, Notice, Select } from "./basics.js";
import { PlanDialog, applyApp, previewApp } from "./plan.js";

const HOST = /^(\*\.)?[\w-]+(\.[\w-]+)*(\/[\w./~-]*)?$/;
const CERTIFICATES = [["", "Automatic"], ["local", "From the cluster's own authority"], ["false", "None: HTTP only"]];

export function AddSite({ app, service: { service, urls = [] }, onClose }) {
  const [typed, setTyped] = useState("");
  const [port, setPort] = useState("");
  const [tls, setTls] = useState("");
  const [isPrivate, setPrivate] = useState(false);
  const host = typed.trim();
  const invalid = (host && !HOST.test(host) && "Enter a name such as `app.example.org`, without `https://` or a port.")
    || (port && !(/^[1-9]\d*$/.test(port) && port < 65536) && "Enter a port from 1 to 65535.")
    || (urls.some((url) => url.replace(/^https?:\/\/|\/$/g, "") === host.toLowerCase().replace(/\/$/, "")) && `\`${service}\` already has this site.`);
  const site = host && !invalid && siteText(host, { port, tls, allow: isPrivate && "lan" });
  const plan = async () => {
    const { isGit, view } = await loadSource(app);
    if (isGit) throw new ApiError(400, "this app is deployed from Git", `add \`x-ingress: ${site}\` to \`${service}\` in its repository`);
    const editor = html`<p class="summary"><a class="button" href=${href("deploy", app)}>Open the editor</a></p>`;
    try {
      if (!view) throw new Unsafe("the cluster has no files for this app");
      const file = await addSite(filesOf(view).filter((one) => one.isCompose), service, site, urls.length > 0);
      const request = { action: "edit", base: view.hash, files: { [file.path]: file.text } };
      const { problems, ...rest } = await previewApp(app, request);
      const edit = { severity: "note", message: `adds \`${site}\` to \`x-ingress\` of \`${service}\` in \`${file.name}\`` };
      return { ...rest, request, problems: [edit, ...problems], details: problems.some((one) => one.severity === "error") && editor };
    } catch (error) {
      if (!(error instanceof Unsafe)) throw error;
      return { problems: [{ severity: "error", message: error.message, hint: `add \`${site}\` to \`x-ingress\` in the editor` }], details: editor };
    }
  };
  return html`<${PlanDialog} title="Add a site to ${service}" confirm="Add site" input=${site} plan=${site ? plan : null}
    apply=${(planned) => applyApp(app, planned.request, planned)} onClose=${onClose}>
    <${Field} label="Host name" value=${typed} onChange=${setTyped} placeholder="app.example.org" autofocus />
    <${Field} label="Container port" value=${port} onChange=${setPort} placeholder="from ports or expose" inputmode="numeric" />
    <${Select} label="Certificate" value=${tls} options=${CERTIFICATES} onChange=${setTls} />
    <${Checkbox} label="Only from private networks" value=${isPrivate} onChange=${setPrivate} />
    ${urls.length > 0 && html`<p class="hint">Passwords and address limits of the service's other sites do not apply to this one.</p>`}
    ${invalid && html`<${Notice} tone="bad" role="alert" text=${invalid} />`}
  <//>`;
}
