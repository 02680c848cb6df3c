// What the forms for the cluster's settings share: fields for secrets, and their dialog.

import { html, useId, useLayoutEffect, useRef, useState } from "../lib/ui.js";
import { Notice } from "../parts/basics.js";
import { PlanDialog } from "../parts/plan.js";

export const note = (message, hint) => ({ severity: "note", message, hint });
export const warning = (message, hint) => ({ severity: "warning", message, hint });
export const refusal = (message, hint) => ({ severity: "error", message, hint });

export const quoted = (names) => names.map((name) => `\`${name}\``).join(", ");

/** Returns the values of a form, and a function that returns the `value` and `onChange` of one field. */
export function useFields(initial) {
  const [values, setValues] = useState(initial);
  return [values, (name) => ({ value: values[name], onChange: (value) => setValues((old) => ({ ...old, [name]: value })) })];
}

/** A field with several lines, for what the command reads from a file. */
export const Lines = ({ label, value, onChange, placeholder }) => html`<label class="field">${label}
  <textarea rows="3" cols="60" value=${value} placeholder=${placeholder} autocapitalize="off" autocomplete="off" spellcheck=${false}
    onInput=${(event) => onChange(event.target.value)} />
</label>`;

export const S3_VARIABLES = "AWS_ACCESS_KEY_ID=…\nAWS_SECRET_ACCESS_KEY=…";

/** Returns the variables in lines of `NAME=value`, or null if there are none. Throws for any other line. */
export function variables(text) {
  const pairs = text.split("\n").map((line) => line.trim()).flatMap((line, n) => {
    if (!line || line.startsWith("#")) return [];
    const [, name, , value] = /^(?:export )?(\w+)=(["']?)(.*)\2$/.exec(line) ?? [];
    // The line may be a secret, so it is not repeated.
    if (!name) throw new Error(`line ${n + 1} of the variables is not \`NAME=value\``);
    return [[name, value]];
  });
  return pairs.length ? Object.fromEntries(pairs) : null;
}

/** Removes the user and password from an address. */
export const withoutLogin = (address) => address.replace(/^(?!sftp:)(.*?:\/\/)[^/]*@/, "$1");

/**
 * A `PlanDialog` whose `plan` may throw, and whose `apply` returns `{text, warnings}`. Warnings stay on the screen until
 * they are closed. `hints` maps options that the agent's hints name to the hints for this form.
 */
export function SettingsDialog({ plan, apply, hints = {}, onClose, children, ...rest }) {
  const applied = useRef();
  const [result, setResult] = useState();
  const reword = (error) => {
    error.hint = Object.entries(hints).find(([option]) => error.hint?.includes(option))?.[1] ?? error.hint;
    throw error;
  };
  const run = async (planned) => {
    applied.current = await apply(planned).catch(reword);
    return applied.current.text;
  };
  if (result) return html`<${Result} ...${result} onClose=${onClose} />`;
  return html`<${PlanDialog} ...${rest} plan=${plan && (() => Promise.resolve().then(plan).catch(reword))} apply=${run}
    onClose=${() => (applied.current?.warnings?.length ? setResult(applied.current) : onClose())}>
    <div class="form" style=${{ padding: 0 }}>${children}</div>
  <//>`;
}

function Result({ text, warnings, onClose }) {
  const dialog = useRef();
  const id = useId();
  useLayoutEffect(() => dialog.current.showModal(), []);
  return html`<dialog ref=${dialog} aria-labelledby=${id} onClose=${onClose}>
    <h2 id=${id}>Saved with warnings</h2>
    <div class="dialog-body" tabindex="0" role="group" aria-label="Details">
      <${Notice} tone="good" text=${text} />
      ${warnings.map((one) => html`<${Notice} tone="warn" text=${one} />`)}
    </div>
    <div class="actions"><button onClick=${() => dialog.current.close()}>Close</button></div>
  </dialog>`;
}
