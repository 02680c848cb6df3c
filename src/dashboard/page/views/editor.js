// The Compose editor. The agent checks the file while the person types, and plans it before it is deployed.

import { changesCluster, deploys, ownProjects } from "../lib/cluster.js";
import { count, sentence } from "../lib/format.js";
import { html, recall, remember, useEffect, useMemo, useRef, useState } from "../lib/ui.js";
import { Card, Empty, ErrorNotice, Notice, Page, Select, Text } from "../parts/basics.js";
import { AppAction, SEVERITY_TONES, planSummary, previewApp } from "../parts/plan.js";

const TYPING_MS = 700;
const FILE_MAX = 1024 * 1024;
const LINES_MIN = 18;
const APP_NAME = /^[a-z0-9][a-z0-9_-]*$/;
const EXAMPLE = 'services:\n  web:\n    image: nginx\n    ports: ["8080:80"]';

export function Editor({ me, name }) {
  if (!deploys(me)) return html`<${Page} title="Deploy"><${Empty}>Your role does not allow changes.<//><//>`;
  return html`<${Form} me=${me} name=${name} />`;
}

function Form({ me, name }) {
  const projects = changesCluster(me) ? null : ownProjects(me);
  // The draft outlives a reload and an expired session, but not the tab. Variables may be secret, and are not stored.
  const draftKey = `draft.${me.name}`;
  const draft = useMemo(() => JSON.parse(recall("sessionStorage", draftKey)), [draftKey]);
  const wanted = name ?? draft?.app ?? "";
  const [app, setApp] = useState(projects && !projects.includes(wanted) ? projects[0] : wanted);
  const [compose, setCompose] = useState(draft?.app === app ? draft.compose : "");
  const [env, setEnv] = useState("");
  const [fileError, setFileError] = useState(null);
  const [reviewing, setReviewing] = useState(false);
  const area = useRef();
  const picker = useRef();
  useEffect(() => {
    if (compose || draft?.app === app) remember("sessionStorage", draftKey, JSON.stringify({ app, compose }));
  }, [app, compose]);

  const request = { action: "deploy", compose, env };
  const missing = (!APP_NAME.test(app) && "Name the app with lower-case letters, digits, `-` and `_`.")
    || (!compose.trim() && "Paste or open a Compose file.");
  const check = useCheck(app, missing ? null : request);

  const open = async ({ target }) => {
    const [file] = target.files;
    if (!file) return;
    setFileError(file.size > FILE_MAX ? { message: `\`${file.name}\` is larger than 1 MiB`, hint: "choose a Compose file" } : null);
    if (file.size <= FILE_MAX) setCompose(await file.text());
    target.value = "";
  };
  const nameField = projects
    ? html`<${Select} label="App" value=${app} options=${projects.map((one) => [one, one])} onChange=${setApp} />`
    : html`<label class="field">App<input value=${app} autocapitalize="off" spellcheck=${false} onInput=${(event) => setApp(event.target.value)} /></label>`;
  const fileActions = html`${nameField}
    <button onClick=${() => picker.current.click()}>Open file</button>
    <input ref=${picker} type="file" accept=".yaml,.yml" hidden onChange=${open} />`;
  const review = html`<button class="primary" disabled=${Boolean(missing)} onClick=${() => setReviewing(true)}>Review plan</button>`;

  return html`<${Page} title="Deploy" parent="Apps" actions=${review}>
    <div class="editor-layout">
      <${Card} title="Compose file" actions=${fileActions}>
        ${fileError && html`<${ErrorNotice} error=${fileError} />`}
        <${Code} area=${area} text=${compose} problems=${check.result?.problems ?? []} onChange=${setCompose} />
        <details class="variables">
          <summary>Variables</summary>
          <textarea aria-label="Variables" rows="4" placeholder="NAME=value, as in a .env file" spellcheck=${false}
            autocapitalize="off" value=${env} onInput=${(event) => setEnv(event.target.value)} />
        </details>
      <//>
      <${Card} title="Checks">
        <${Checks} missing=${missing} check=${check} onLine=${(line) => selectLine(area.current, line)} />
        <p class="more">The file replaces the whole app: services that it does not list are removed.</p>
      <//>
    </div>
    ${reviewing && html`<${AppAction} app=${app} title="Deploy ${app}" confirm="Deploy" request=${request} onClose=${() => setReviewing(false)} />`}
  <//>`;
}

/** Returns `{result}` or `{error}` for the current text, and `{}` until it has been checked. */
function useCheck(app, request) {
  const [checked, setChecked] = useState({});
  const key = request && JSON.stringify([app, request]);
  useEffect(() => {
    if (!request) return undefined;
    let current = true;
    const show = (outcome) => current && setChecked({ key, ...outcome });
    const timer = setTimeout(() => previewApp(app, request).then((result) => show({ result }), (error) => show({ error })), TYPING_MS);
    return () => {
      current = false;
      clearTimeout(timer);
    };
  }, [key]);
  return checked.key === key ? checked : {};
}

function Checks({ missing, check: { result, error }, onLine }) {
  const nErrors = result?.problems.filter((problem) => problem.severity === "error").length;
  const verdict = nErrors ? count(nErrors, "error") : result && `No errors. ${planSummary(result.changes ?? [])}.`;
  return html`<p class="summary" role="status"><${Text} text=${missing || verdict || (error ? "Not checked" : "Checking…")} /></p>
    ${error && html`<${ErrorNotice} error=${error} />`}
    ${result?.problems.map(({ severity, message, hint, line }) => html`
      <${Notice} tone=${SEVERITY_TONES[severity]} text=${message} hint=${hint}>
        ${line && html`<button class="link" onClick=${() => onLine(line)}>${sentence(severity)} in line ${line}</button>`}
      <//>`)}`;
}

function selectLine(area, line) {
  const lines = area.value.split("\n");
  const start = lines.slice(0, line - 1).reduce((length, text) => length + text.length + 1, 0);
  area.focus({ preventScroll: true });
  area.setSelectionRange(start, start + (lines[line - 1]?.length ?? 0));
  area.parentNode.querySelector(`[data-line="${line}"]`)?.scrollIntoView({ block: "center" });
}

/** Keeps the indentation on a new line. Tab is left alone, so that it moves the focus. */
function indent(event) {
  if (event.key !== "Enter" || event.isComposing) return;
  const { value, selectionStart } = event.target;
  const line = value.slice(0, selectionStart).split("\n").pop();
  const spaces = /^ */.exec(line)[0] + (line.endsWith(":") ? "  " : "");
  // The only way to insert text that keeps the undo history.
  if (document.execCommand("insertText", false, `\n${spaces}`)) event.preventDefault();
}

/** A text area that is as tall as its text, so that line numbers and marks scroll with it. */
function Code({ area, text, problems, onChange }) {
  const nLines = Math.max(LINES_MIN, text.split("\n").length + 1);
  const numbers = Array.from({ length: nLines }, (_, n) => n + 1).join("\n");
  return html`<div class="code">
    <pre aria-hidden="true">${numbers}</pre>
    ${problems.filter((problem) => problem.line).map(({ line, severity }) => html`
      <div class="mark ${SEVERITY_TONES[severity]}" data-line=${line} style=${{ "--line": String(line - 1) }} />`)}
    <textarea ref=${area} aria-label="Compose file" rows=${nLines} wrap="off" spellcheck=${false} autocapitalize="off"
      autocomplete="off" placeholder=${EXAMPLE} value=${text} onKeyDown=${indent} onInput=${(event) => onChange(event.target.value)} />
  </div>`;
}
