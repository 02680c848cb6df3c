// Edits the files of an app. The agent checks them while the person types, and plans them before they are deployed.

import { get } from "../lib/api.js";
import { count, sentence } from "../lib/format.js";
import { languageOf } from "../lib/syntax.js";
import { html, useEffect, useLoaded, useRef, useSettled, useState } from "../lib/ui.js";
import { Card, ErrorNotice, Notice, Select, Text } from "./basics.js";
import { Code, selectLine } from "./code.js";
import { AppAction, SEVERITY_TONES, planSummary, previewApp } from "./plan.js";

const TYPING_MS = 700;
/** More files are chosen from a list. */
const TABS_MAX = 6;

/**
 * Each of `files` is `{name, text, isCompose, readOnly, placeholder, note}`. `request` deploys them, unless `missing`
 * says what has to be entered first.
 */
export function Editor({ app, isNew, files, request, missing, actions, onChange, onApplied }) {
  const [shown, setShown] = useState({});
  const [reviewing, setReviewing] = useState(false);
  const area = useRef();
  const keys = useLoaded(() => get("/v1/editor/keys")).data;
  const check = useCheck(app, missing ? null : request);
  const file = files.find(({ name }) => name === shown.name) ?? files[0];
  const problems = check.data?.problems.filter((one) => (one.file ?? files[0].name) === file.name) ?? [];
  useEffect(() => {
    if (shown.line) selectLine(area.current, shown.line);
  }, [shown]);
  const review = html`<button class="primary" disabled=${Boolean(missing)} onClick=${() => setReviewing(true)}>Review plan</button>`;
  return html`<div class="editor-layout">
      <${Card} title="Files" actions=${actions}>
        <div class="files">${files.length > TABS_MAX
          ? html`<${Select} label="File" value=${file.name} options=${files.map(({ name }) => [name, name])} onChange=${(name) => setShown({ name })} />`
          : files.map(({ name }) => html`<button aria-pressed=${name === file.name} onClick=${() => setShown({ name })}>${name}</button>`)}
        </div>
        ${file.note && html`<${Notice} tone="idle" text=${file.note} />`}
        <${Code} key=${file.name} area=${area} label=${file.name} text=${file.text} placeholder=${file.placeholder} readOnly=${file.readOnly}
          language=${languageOf(file)} keys=${file.isCompose && keys} problems=${problems} onChange=${(text) => onChange(file, text)} />
        ${!isNew && html`<p class="more">If you take a service out of these files, it is removed from this app.</p>`}
      <//>
      <${Card} title="Checks" actions=${review}><${Checks} missing=${missing} check=${check} onLine=${setShown} /><//>
    </div>
    ${reviewing && html`<${AppAction} app=${app} title="Deploy ${app}" confirm="Deploy" request=${request}
      onApplied=${onApplied} onClose=${() => setReviewing(false)} />`}`;
}

/** Returns `{data}` or `{error}` for the current text, and `{}` until it has been checked. */
function useCheck(app, request) {
  const key = request && JSON.stringify([app, request]);
  const settled = useSettled(key, TYPING_MS);
  const check = useLoaded(async () => settled && previewApp(...JSON.parse(settled)), settled);
  return settled === key ? check : {};
}

function Checks({ missing, check: { data: result, error }, onLine }) {
  const nErrors = result?.problems.filter((problem) => problem.severity === "error").length;
  const verdict = nErrors ? count(nErrors, "error") : result && `No errors. ${planSummary(result.changes ?? [])}.`;
  return html`<p class="summary" role="status"><${Text} text=${missing || verdict || (error ? "Not checked" : "Checking…")} /></p>
    ${error && html`<${ErrorNotice} error=${error} />`}
    ${result?.problems.map(({ severity, message, hint, file, line }) => html`
      <${Notice} tone=${SEVERITY_TONES[severity]} text=${message} hint=${hint}>
        ${line && html`<button class="link" onClick=${() => onLine({ name: file, line })}>${sentence(severity)} in line ${line}</button>`}
      <//>`)}`;
}
