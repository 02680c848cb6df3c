// Edits the files that an app was deployed from.

import { appPath, get } from "../lib/api.js";
import { changesApp } from "../lib/cluster.js";
import { href } from "../lib/route.js";
import { Shared, html, useLoaded, useMemo, useShared, useState } from "../lib/ui.js";
import { Empty, Loaded, Notice, Page } from "../parts/basics.js";
import { Editor } from "../parts/editor.js";
import { Git } from "../parts/git.js";
import { Pasted } from "./deploy.js";

const KINDS = ["compose", "variables", "other"];
const SHELL = "Shell variables";

/** Changes that are not deployed, as `{view, texts}` by person and app. They may be secret, so they stay in memory. */
const drafts = new Shared({});
addEventListener("beforeunload", (event) => Object.values(drafts.value).some(Boolean) && event.preventDefault());

const decode = (content) => new TextDecoder().decode(Uint8Array.from(atob(content), (char) => char.charCodeAt(0)));

/** Returns `{isGit}`, the stored files as `{view}`, or `{}` if there are none. */
export async function loadSource(app) {
  if ((await get("/v1/git")).some((source) => source.app === app)) return { isGit: true };
  return get(appPath(app, "/sources/current")).then((view) => ({ view }), (error) => (error.status === 404 ? {} : Promise.reject(error)));
}

export function Edit({ me, name: app }) {
  return html`<${Page} title="Edit ${app}" parent="Apps" actions=${html`<a class="button" href=${href("apps", app)}>Back to the app</a>`}>
    ${changesApp(me, app) ? html`<${Content} me=${me} app=${app} />` : html`<${Empty}>Your role does not allow changes.<//>`}
  <//>`;
}

function Content({ me, app }) {
  const [attempt, setAttempt] = useState(0);
  return html`<${Loaded} from=${useLoaded(() => loadSource(app), attempt)}>${({ isGit, view }) => {
    if (view) return html`<${Stored} me=${me} app=${app} view=${view} onDiscard=${() => setAttempt(attempt + 1)} />`;
    if (isGit) {
      return html`<${Notice} tone="idle" text="This app is deployed from Git, so it is read-only here." hint="Push a commit to change it." />
        <${Git} me=${me} app=${app} />`;
    }
    return html`<${Notice} tone="idle" text="The cluster has no files for this app."
        hint="Run \`muster up\` in its project folder to store them, or paste a file that replaces the whole app." />
      <${Pasted} me=${me} name=${app} />`;
  }}<//>`;
}

export function filesOf({ source, variables, read_only: readOnly }) {
  const base = source.working_directory.replace(/\/?$/, "/");
  const rank = ([path, { kind }]) => 2 * KINDS.indexOf(kind) + Number(!/(^|\/)(docker-)?compose\.ya?ml$/.test(path));
  const files = Object.entries(source.files).toSorted((a, b) => rank(a) - rank(b)).map(([path, { kind, content, shared }]) => ({
    path,
    name: path.startsWith(base) ? path.slice(base.length) : path,
    text: decode(content),
    isCompose: kind === "compose",
    hasVariables: kind === "variables",
    readOnly: readOnly.includes(path),
    note: readOnly.includes(path) && (shared === decode(content)
      ? `You only see the variables that this app uses. Change or add them under ${SHELL}.`
      : "This file is encrypted or binary, so it is read-only."),
  }));
  if (!variables && files.some((file) => file.hasVariables && !file.readOnly)) return files;
  return [...files, { path: SHELL, name: SHELL, text: variables, placeholder: "NAME=value", note: "These take precedence over `.env`." }];
}

function Stored({ me, app, view: newest, onDiscard }) {
  const key = `${me.name} ${app}`;
  const draft = useShared(drafts)[key];
  const { view, texts } = draft ?? { view: newest, texts: {} };
  const stored = useMemo(() => filesOf(view), [view]);
  const save = (next) => drafts.set({ ...drafts.value, [key]: next });
  const { [SHELL]: variables, ...changed } = texts;
  // A text area turns CRLF into LF.
  for (const { path, text } of stored) if (path in changed && text.includes("\r\n")) changed[path] = changed[path].replaceAll("\n", "\r\n");
  const discard = () => {
    save(null);
    onDiscard();
  };
  const actions = html`<span class="hint">From revision ${view.sequence}</span>${draft && html`<button onClick=${discard}>Discard changes</button>`}`;
  return html`<${Editor} app=${app} actions=${actions} files=${stored.map((file) => ({ ...file, text: texts[file.path] ?? file.text.replaceAll("\r\n", "\n") }))}
    request=${{ action: "edit", base: view.hash, files: changed, variables }}
    onChange=${({ path }, text) => save({ view, texts: { ...texts, [path]: text } })} onApplied=${() => save(null)} />`;
}
