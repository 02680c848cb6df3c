// The dialog that shows the plan of an action, and carries it out after confirmation.

import { appPath, post, postSlowly } from "../lib/api.js";
import { count } from "../lib/format.js";
import { refresh } from "../lib/poll.js";
import { href } from "../lib/route.js";
import { html, toast, useEffect, useId, useLayoutEffect, useRef, useState } from "../lib/ui.js";
import { Badge, Empty, ErrorNotice, Notice, Table, Text } from "./basics.js";

const ACTION_TONES = { create: "good", replace: "busy", reload: "busy", move: "busy", remove: "bad", stop: "warn", start: "good", stay: "warn", wait: "warn" };
export const SEVERITY_TONES = { error: "bad", warning: "warn", note: "idle" };
/** Plans have no actions of their own for these. */
const PLANNED_AS = { stop: "stay", start: "create" };
/** Delay before planning again while a person types. */
const TYPING_MS = 250;

const actionOf = (change) => (change.reload ? "reload" : change.action);

/** Returns a summary such as `3 to create, 1 to remove`. */
export function planSummary(changes) {
  const counts = Object.keys(ACTION_TONES).map((action) => [changes.filter((one) => actionOf(one) === action).length, action]);
  return counts.filter(([n]) => n).map(([n, action]) => `${n} to ${action}`).join(", ") || "No replicas change";
}

function Changes({ changes }) {
  const columns = {
    Subject: (change) => change.subject,
    Action: (change) => html`<${Badge} tone=${ACTION_TONES[actionOf(change)]} label=${actionOf(change)} />`,
    Host: (change) => change.host,
    Reason: (change) => html`<${Text} text=${change.reason} />`,
  };
  return html`<p class="summary" role="status">${planSummary(changes)}</p>
    <${Table} label="Plan" columns=${columns} rows=${changes} />`;
}

/**
 * `plan()` returns `{changes, problems, details}`, with problems as in a preview, and runs again when `input` changes. It is
 * null while the input is invalid. `apply(plan)` returns the message for the person. `danger` marks a destructive
 * action, and `locked` keeps it from being confirmed.
 */
export function PlanDialog({ title, confirm, danger, locked, input, plan, apply, onClose, children }) {
  const dialog = useRef();
  const id = useId();
  const [attempt, setAttempt] = useState(0);
  const [planned, setPlanned] = useState({});
  const [failure, setFailure] = useState(null);
  const [applying, setApplying] = useState(false);
  const key = `${attempt} ${input}`;
  useLayoutEffect(() => dialog.current.showModal(), []);
  useEffect(() => setFailure(null), [input]);
  useEffect(() => {
    // Below a long form, the error would be out of view.
    if (failure) dialog.current.querySelector("[role=alert]")?.scrollIntoView({ block: "nearest" });
  }, [failure]);
  useEffect(() => {
    if (!plan) return undefined;
    let current = true;
    const show = (outcome) => current && setPlanned({ key, ...outcome });
    const run = () => plan().then((result) => show({ result }), (error) => show({ error }));
    const timer = setTimeout(run, planned.key ? TYPING_MS : 0);
    return () => {
      current = false;
      clearTimeout(timer);
    };
  }, [key]);

  // Only the plan of the current input may be shown and confirmed.
  const { result, error } = planned.key === key ? planned : {};
  const ready = result && !locked && !applying && !result.problems.some((problem) => problem.severity === "error");
  const submit = async (event) => {
    event.preventDefault();
    if (!ready) return;
    setApplying(true);
    setFailure(null);
    try {
      toast.set({ text: await apply(result) });
      dialog.current?.close();
    } catch (cause) {
      const explained = explain(cause);
      // The person may have closed the dialog meanwhile.
      if (!dialog.current?.open) toast.set({ text: explained.message });
      setFailure(explained);
      setApplying(false);
      setAttempt(attempt + 1);
    }
    refresh();
  };

  return html`<dialog ref=${dialog} aria-labelledby=${id} onClose=${onClose}>
    <h2 id=${id}>${title}</h2>
    <div class="dialog-body" tabindex="0" role="group" aria-label="Details">
      ${children && html`<form onSubmit=${submit}>${children}</form>`}
      ${failure && html`<${ErrorNotice} error=${failure} />`}
      ${error && html`<${ErrorNotice} error=${error} />`}
      ${plan && !result && !error && html`<${Empty}>Planning…<//>`}
      ${result?.problems.map(({ severity, message, hint, file, line }) => html`
        <${Notice} tone=${SEVERITY_TONES[severity]} text=${line ? `${file ? `\`${file}\`, line` : "Line"} ${line}: ${message}` : message} hint=${hint} />`)}
      ${result?.details}
      ${result?.changes && html`<${Changes} changes=${result.changes} />`}
    </div>
    <div class="actions">
      <button onClick=${() => dialog.current.close()}>${applying ? "Close" : "Cancel"}</button>
      ${error && html`<button onClick=${() => setAttempt(attempt + 1)}>Plan again</button>`}
      <button class=${danger ? "danger" : "primary"} disabled=${!ready} onClick=${submit}>${applying ? "Applying…" : confirm}</button>
    </div>
  </dialog>`;
}

/** A `PlanDialog` whose plan is a list of sentences. Empty ones are left out, and `effects` is false while the input is invalid. */
export function ConfirmDialog({ effects, ...rest }) {
  const plan = async () => ({ problems: effects.filter(Boolean).map((message) => ({ severity: "note", message })) });
  return html`<${PlanDialog} ...${rest} input=${JSON.stringify(effects)} plan=${effects ? plan : null} />`;
}

function explain(error) {
  if (error.status === 409) return { message: error.message, hint: "nothing was changed; review the new plan below" };
  if (error.status === 0) return { message: "the agent did not answer, so it is unknown whether the change was made" };
  return error;
}

/** Returns the plan of an action on an app, with its refusals and notes among the problems. */
export async function previewApp(app, request) {
  const { problems, plan } = await post(appPath(app, "/preview"), request);
  const advice = [
    ...(plan?.refusals ?? []).map((refusal) => ({ ...refusal, severity: "error" })),
    ...(plan?.notes ?? []).map((note) => ({ ...note, severity: "note" })),
  ];
  const isNew = (one) => !problems.some((problem) => problem.message === one.message);
  const changes = plan?.changes.map((one) => (one.action === PLANNED_AS[request.action] ? { ...one, action: request.action } : one));
  return { problems: [...problems, ...advice.filter(isNew)], changes, from: plan?.from };
}

export const storedOn = ({ stored, alive }) => `stored on ${stored < Math.min(2, alive) ? "only " : ""}${count(stored, "host")}`;

/** Carries out a plan from `previewApp`, shows the app, and returns the message for the person. */
export async function applyApp(app, request, plan, onApplied) {
  const result = await postSlowly(appPath(app, "/apply"), { ...request, expected: plan.from });
  onApplied?.();
  location.hash = request.action === "remove" ? href("apps") : href("apps", app);
  if (request.action === "remove") return `\`${app}\` is being removed`;
  return result.changed ? `revision ${result.sequence} of \`${app}\` is ${storedOn(result)}` : `\`${app}\` is already up to date`;
}

/**
 * A `PlanDialog` for an action on an app. Shows the app afterwards. `request` is null while the input is invalid.
 * `prepare()` runs before the plan, and `onApplied()` after the change.
 */
export function AppAction({ app, request, prepare, onApplied, ...rest }) {
  const apply = (plan) => applyApp(app, request, plan, onApplied);
  const plan = request && (() => Promise.resolve(prepare?.()).then(() => previewApp(app, request)));
  return html`<${PlanDialog} ...${rest} input=${JSON.stringify(request)} plan=${plan} apply=${apply} />`;
}
