// The file browser for volumes and their backups. Nothing is polled, because every read is audited.

import { DOWNLOAD_MAX, download } from "../lib/download.js";
import { bytes, number } from "../lib/format.js";
import { html, useEffect, useMemo, useSettled, useState } from "../lib/ui.js";
import { Badge, Empty, ErrorNotice, Facts, Icon, Notice, Search, Table, Time } from "./basics.js";

const TYPING_MS = 400;
const CLOSED_KINDS = { link: "symbolic link", special: "special file", invalid_name: "name is not UTF-8" };

/** Returns the path in the query of a route, without empty parts. */
export const pathOf = (query) => (query.get("path") ?? "").split("/").filter(Boolean).join("/");

/** Returns the link to a path in a view. */
export const withPath = (view, path) => `${view}?path=${encodeURIComponent(path)}`;

/**
 * Shows the folder or file at `path`, and links to others in `view`.
 *
 * `read(filter)` returns its content. If that `isFixed`, it is read once and filtered here. `save(content)` returns the
 * options of its download, if it has one. `texts` are the hints for a `truncated` folder, and for a file that is
 * `tooLarge` or has `noPreview`. `children` are further actions.
 */
export function Browser({ view, path, read, isFixed, save, texts, children }) {
  const [typed, setTyped] = useState("");
  const [round, setRound] = useState(0);
  const [{ content, error }, setResult] = useState({});
  const filter = useSettled(typed, TYPING_MS);
  useEffect(() => {
    let current = true;
    const show = (result) => current && setResult(result);
    read(filter).then((found) => show({ content: found }), (cause) => show({ error: cause }));
    return () => {
      current = false;
    };
  }, [isFixed || filter, round]);
  const parts = path.split("/").filter(Boolean);
  const linkTo = (names) => withPath(view, names.join("/"));
  const crumb = (part, n) => (n < parts.length
    ? html`<li><a href=${linkTo(parts.slice(0, n))}>${part}</a></li>`
    : html`<li aria-current="page"><strong>${part}</strong></li>`);
  const { kind, size = 0 } = content ?? {};
  const options = content && size <= DOWNLOAD_MAX && save(content);
  const matches = ({ name }) => !isFixed || name.toLowerCase().includes(filter.toLowerCase());
  const onError = (cause) => setResult({ content, error: cause });
  return html`<section class="card volume-files" aria-label="Files">
    <div class="card-head">
      <nav aria-label="Path"><ol class="crumbs">${["Files", ...parts].map(crumb)}</ol></nav>
      <div class="actions">
        ${kind === "folder" && html`<${Search} label="Filter by name" value=${typed} onChange=${setTyped} />`}
        ${!(isFixed && content) && html`<button onClick=${() => setRound(round + 1)}>Refresh</button>`}
        ${content && children}
        ${options && html`<${Download} label=${kind === "folder" ? "Download as .tar" : "Download"}
          options=${{ ...options, tooLarge: texts.tooLarge }} onError=${onError} />`}
      </div>
    </div>
    ${error && html`<${ErrorNotice} error=${error} />`}
    ${!content && !error && html`<${Empty}>Loading…<//>`}
    ${kind === "folder" && content.truncated && html`
      <${Notice} tone="idle" text="Only ${number(content.entries.length)} entries are listed." hint=${texts.truncated} />`}
    ${kind === "folder" && html`<${Folder} entries=${content.entries.filter(matches)} filter=${filter} link=${(name) => linkTo([...parts, name])} />`}
    ${kind === "file" && html`<${Preview} ...${content} texts=${texts} />`}
  </section>`;
}

function Folder({ entries, filter, link }) {
  const columns = {
    Name: ({ name, kind }) => (CLOSED_KINDS[kind]
      ? html`<span class="entry hint"><${Icon} name="file" />${name}<${Badge} tone="idle" label=${CLOSED_KINDS[kind]} /></span>`
      : html`<a class="entry" href=${link(name)}><${Icon} name=${kind} />${name}${kind === "folder" && "/"}</a>`),
    Size: ({ kind, size }) => kind === "file" && bytes(size),
    Modified: ({ modified }) => html`<${Time} at=${modified} />`,
  };
  return html`<${Table} label="Entries" columns=${columns} rows=${entries} empty=${filter ? "No name matches" : "This folder is empty"} />`;
}

const Preview = ({ size, modified, text, truncated, texts }) => html`
  <${Facts} facts=${{ Size: bytes(size), Modified: html`<${Time} at=${modified} />` }} />
  ${size > DOWNLOAD_MAX && html`<${Notice} tone="idle" text="Files above ${bytes(DOWNLOAD_MAX)} cannot be downloaded here." hint=${texts.tooLarge} />`}
  ${text && truncated && html`<${Notice} tone="idle" text="The preview only shows the beginning of this file." />`}
  ${text ? html`<pre class="preview" tabindex="0" role="group" aria-label="Preview">${text}</pre>`
    : html`<${Empty}>${size ? texts.noPreview : "This file is empty"}<//>`}`;

function Download({ label, options, onError }) {
  const [isBusy, setBusy] = useState(false);
  const leaving = useMemo(() => new AbortController(), []);
  useEffect(() => () => leaving.abort(), []);
  const start = async () => {
    setBusy(true);
    onError(null);
    await download(options, leaving.signal).catch(onError);
    setBusy(false);
  };
  return html`<button class="primary" disabled=${isBusy} onClick=${start}>${isBusy ? "Downloading…" : label}</button>`;
}
