// A text area for code, with colours, line numbers, marks for problems, and completion.

import { suggest } from "../lib/complete.js";
import { loadTokenizer } from "../lib/syntax.js";
import { html, useId, useLoaded, useMemo, useState } from "../lib/ui.js";
import { SEVERITY_TONES } from "./plan.js";

const LINES_MIN = 18;
const STEPS = { ArrowDown: 1, ArrowUp: -1 };

/** The only way to insert text that keeps the undo history. */
const type = (text) => document.execCommand("insertText", false, text);

export function selectLine(area, line) {
  const lines = area.value.split("\n");
  const start = lines.slice(0, line - 1).reduce((length, text) => length + text.length + 1, 0);
  area.focus({ preventScroll: true });
  area.setSelectionRange(start, start + (lines[line - 1]?.length ?? 0));
  area.closest(".code").querySelector(`[data-line="${line}"]`)?.scrollIntoView({ block: "center" });
}

/** Starts a new line with the same indentation. */
function breakLine({ value, selectionStart }) {
  const line = value.slice(0, selectionStart).split("\n").pop();
  return type(`\n${/^ */.exec(line)[0]}${/: *$/.test(line) ? "  " : ""}`);
}

const painted = (tokens) => [tokens].flat().map((token) => (
  typeof token === "string" ? token : html`<span class="syntax-${token.type}">${painted(token.content)}</span>`));

/** Returns the text in colours, or null if there are none. The editor works without them. */
function useColours(text, language) {
  const tokenize = useLoaded(async () => language && loadTokenizer(), language).data;
  return useMemo(() => {
    const tokens = language && tokenize?.(text, language);
    return tokens ? painted(tokens) : null;
  }, [text, language, tokenize]);
}

/** It is as tall as its text, so that numbers and marks scroll with it. Tab moves the focus, unless it completes. */
export function Code({ area, label, text, language, placeholder, readOnly, keys, problems, onChange }) {
  const id = useId();
  const [menu, setMenu] = useState(null);
  const colours = useColours(text, language);
  const close = () => setMenu(null);
  const onInput = ({ target: { value, selectionStart } }) => {
    onChange(value);
    const items = keys ? suggest(keys, value, selectionStart) : [];
    const lines = value.slice(0, selectionStart).split("\n");
    setMenu(items.length ? { items, chosen: 0, line: lines.length, column: lines.at(-1).search(/[\w-]*$/) } : null);
  };
  const accept = (event, item) => {
    event.preventDefault();
    type(item.insert);
  };
  const onKeyDown = (event) => {
    if (event.isComposing || readOnly) return;
    const step = STEPS[event.key];
    if (menu && step) {
      event.preventDefault();
      setMenu({ ...menu, moved: true, chosen: (menu.chosen + step + menu.items.length) % menu.items.length });
    } else if (menu && (event.key === "Tab" ? !event.shiftKey : event.key === "Enter" && menu.moved)) {
      accept(event, menu.items[menu.chosen]);
    } else {
      close();
      if (event.key === "Enter" && breakLine(event.target)) event.preventDefault();
    }
  };
  // The coloured copy lies behind the text area, whose own text is transparent.
  const onScroll = ({ target }) => {
    target.previousElementSibling.firstElementChild.style.translate = `${-target.scrollLeft}px`;
  };
  const nLines = Math.max(LINES_MIN, text.split("\n").length + 1);
  return html`<div class="code">
    <pre aria-hidden="true">${Array.from({ length: nLines }, (_, n) => n + 1).join("\n")}</pre>
    ${problems.filter((problem) => problem.line).map(({ line, severity }) => html`
      <div class="mark ${SEVERITY_TONES[severity]}" data-line=${line} style=${{ "--line": String(line - 1) }} />`)}
    <div class="layers">
      <div class="colours" hidden=${!colours} inert aria-hidden="true"><div>${colours}</div></div>
      <textarea ref=${area} aria-label=${label} rows=${nLines} wrap="off" spellcheck=${false} autocapitalize="off" autocomplete="off"
        placeholder=${placeholder} readonly=${readOnly} value=${text} aria-autocomplete=${keys ? "list" : null}
        aria-controls=${menu && id} aria-activedescendant=${menu && `${id}-${menu.chosen}`}
        onKeyDown=${onKeyDown} onInput=${onInput} onScroll=${onScroll} onBlur=${close} onClick=${close} />
    </div>
    ${menu && html`<ul id=${id} class="suggestions" role="listbox" aria-label="Suggestions"
      style=${{ "--line": String(menu.line), "--column": String(menu.column) }}>
      ${menu.items.map((item, n) => html`<li id="${id}-${n}" role="option" aria-selected=${n === menu.chosen}
        onMouseDown=${(event) => accept(event, item)}>${item.word}</li>`)}
    </ul>`}
  </div>`;
}
