// A new app: from a pasted Compose file, a `docker run` command or a Git repository.

import { post } from "../lib/api.js";
import { NORMAL_MS, changesCluster, deploys, ownProjects } from "../lib/cluster.js";
import { usePoll } from "../lib/poll.js";
import { href } from "../lib/route.js";
import { html, recall, remember, useEffect, useMemo, useRef, useState } from "../lib/ui.js";
import { Card, Empty, ErrorNotice, Field, Page, Select, Tabs } from "../parts/basics.js";
import { Editor } from "../parts/editor.js";
import { Repository } from "../parts/repository.js";

const FILE_MAX = 1024 * 1024;
const APP_NAME = /^[a-z0-9][a-z0-9_-]*$/;
const EXAMPLE = 'services:\n  web:\n    image: nginx\n    ports: ["8080:80"]';
const STARTS = { file: "Compose file", run: "docker run", git: "Git repository" };

export function Deploy({ me, query }) {
  const [converted, setConverted] = useState(null);
  if (!deploys(me)) return html`<${Page} title="New app"><${Empty}>Your role does not allow changes.<//><//>`;
  const from = Object.keys(STARTS).find((one) => one === query.get("from")) ?? "file";
  const links = Object.fromEntries(Object.entries(STARTS).map(([one, title]) => [title, `${href("deploy")}?from=${one}`]));
  const open = (result) => {
    setConverted(result);
    location.hash = href("deploy");
  };
  return html`<${Page} title="New app" parent="Apps">
    <${Tabs} label="Start from" links=${links} current=${STARTS[from]} />
    <div class="stack" hidden=${from !== "file"}><${Pasted} key=${converted} me=${me} start=${converted} /></div>
    ${from === "run" && html`<${Command} onConverted=${open} />`}
    ${from === "git" && html`<${Repository} me=${me} />`}
  <//>`;
}

function Command({ onConverted }) {
  const [error, setError] = useState(null);
  const submit = (event) => {
    event.preventDefault();
    post("/v1/editor/convert", { command: event.target.elements.command.value }).then(onConverted, setError);
  };
  return html`<${Card} title="Convert a command">
    ${error && html`<${ErrorNotice} error=${error} />`}
    <form class="form" onSubmit=${submit}>
      <label class="field">Command
        <textarea name="command" rows="8" required spellcheck=${false} autocapitalize="off" placeholder="docker run -d -p 8080:80 nginx" />
      </label>
      <p class="hint">It becomes a Compose file, which you can change before you deploy it.</p>
      <button class="primary">Convert</button>
    </form>
  <//>`;
}

/** An empty editor. Only with a `name` does it replace a running app. `start` is `{app, compose}`. */
export function Pasted({ me, name, start }) {
  const projects = changesCluster(me) ? null : ownProjects(me);
  // The draft outlives a reload and an expired session, but not the tab. Variables may be secret, and are not stored.
  const draftKey = `draft.${me.name}`;
  const draft = useMemo(() => start ?? JSON.parse(recall("sessionStorage", draftKey)), [draftKey]);
  const wanted = name ?? draft?.app ?? "";
  const [app, setApp] = useState(projects && !projects.includes(wanted) ? projects[0] : wanted);
  const [compose, setCompose] = useState(start || draft?.app === app ? draft.compose : "");
  const [env, setEnv] = useState("");
  const [fileError, setFileError] = useState(null);
  const apps = usePoll(name ? null : "/v1/apps", NORMAL_MS).data;
  const picker = useRef();
  useEffect(() => {
    if (compose || draft?.app === app) remember("sessionStorage", draftKey, JSON.stringify({ app, compose }));
  }, [app, compose]);

  const missing = (!APP_NAME.test(app) && "Name the app with lower-case letters, digits, `-` and `_`.")
    || (apps?.some((one) => one.app === app && one.intent === "run") && `\`${app}\` already exists. Choose another name, or edit that app.`)
    || (!compose.trim() && "Paste or open a Compose file.");
  const open = async ({ target }) => {
    const [file] = target.files;
    if (!file) return;
    setFileError(file.size > FILE_MAX ? { message: `\`${file.name}\` is larger than 1 MiB`, hint: "choose a Compose file" } : null);
    if (file.size <= FILE_MAX) setCompose(await file.text());
    target.value = "";
  };
  const nameField = projects
    ? html`<${Select} label="App" value=${app} options=${projects.map((one) => [one, one])} onChange=${setApp} />`
    : html`<${Field} label="App" value=${app} onChange=${setApp} />`;
  const actions = html`${!name && nameField}
    <button onClick=${() => picker.current.click()}>Open file</button>
    <input ref=${picker} type="file" accept=".yaml,.yml" hidden onChange=${open} />`;
  const files = [
    { name: "compose.yaml", text: compose, placeholder: EXAMPLE, isCompose: true },
    { name: ".env", text: env, placeholder: "NAME=value" },
  ];
  return html`${fileError && html`<${ErrorNotice} error=${fileError} />`}
    <${Editor} app=${app} isNew=${!name} files=${files} request=${{ action: "deploy", compose, env }} missing=${missing} actions=${actions}
      onChange=${(file, text) => (file.isCompose ? setCompose : setEnv)(text)} onApplied=${() => remember("sessionStorage", draftKey, null)} />`;
}
