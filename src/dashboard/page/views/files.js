// The files of a volume, read-only: `#/storage/VOLUME/HOST?path=PATH`. Nothing is polled, because every read is audited.

import { download, post } from "../lib/api.js";
import { bytes, number } from "../lib/format.js";
import { href } from "../lib/route.js";
import { html, useEffect, useMemo, useSettled, useState } from "../lib/ui.js";
import { Badge, Empty, ErrorNotice, Facts, Icon, Notice, Page, Search, Table, Time } from "../parts/basics.js";

/** The browser holds a whole download before it saves it. */
const DOWNLOAD_MAX = 1024 ** 3;
const TYPING_MS = 400;
const CLOSED_KINDS = { link: "symbolic link", special: "special file", invalid_name: "name is not UTF-8" };

const linkTo = ({ volume, host }, parts) => `${href("storage", volume, host)}?path=${encodeURIComponent(parts.join("/"))}`;

export function Files({ name, tab: host, query }) {
  const parts = (query.get("path") ?? "").split("/").filter(Boolean);
  const at = { volume: name, host, path: parts.join("/") };
  return html`<${Page} title=${name} parent="Storage" state=${host && { tone: "idle", label: `read-only, on ${host}` }}>
    ${host ? html`<${Browser} key=${`${host}/${at.path}`} at=${at} parts=${parts} />`
      : html`<${Empty}>This address names no host. Choose the volume under <a href="#/storage">Storage</a>.<//>`}
  <//>`;
}

function Browser({ at, parts }) {
  const [typed, setTyped] = useState("");
  const [round, setRound] = useState(0);
  const [{ content, error }, setResult] = useState({});
  const filter = useSettled(typed, TYPING_MS);
  useEffect(() => {
    let current = true;
    const show = (result) => current && setResult(result);
    post("/v1/volumes/browse", { ...at, filter }).then((found) => show({ content: found }), (cause) => show({ error: cause }));
    return () => {
      current = false;
    };
  }, [filter, round]);
  const crumb = (part, n) => (n < parts.length
    ? html`<li><a href=${linkTo(at, parts.slice(0, n))}>${part}</a></li>`
    : html`<li aria-current="page"><strong>${part}</strong></li>`);
  const { kind, size } = content ?? {};
  const onError = (cause) => setResult({ content, error: cause });
  return html`<section class="card volume-files" aria-label="Files">
    <div class="card-head">
      <nav aria-label="Path"><ol class="crumbs">${["Files", ...parts].map(crumb)}</ol></nav>
      <div class="actions">
        ${kind === "folder" && html`<${Search} label="Filter by name" value=${typed} onChange=${setTyped} />`}
        <button onClick=${() => setRound(round + 1)}>Refresh</button>
        ${kind === "file" && size <= DOWNLOAD_MAX && html`<${Download} at=${at} onError=${onError} />`}
      </div>
    </div>
    ${error && html`<${ErrorNotice} error=${error} />`}
    ${!content && !error && html`<${Empty}>Loading…<//>`}
    ${kind === "folder" && html`<${Folder} ...${content} filter=${filter} link=${(name) => linkTo(at, [...parts, name])} />`}
    ${kind === "file" && html`<${Preview} ...${content} />`}
  </section>`;
}

function Folder({ entries, truncated, filter, link }) {
  const columns = {
    Name: ({ name, kind }) => (CLOSED_KINDS[kind]
      ? html`<span class="entry hint"><${Icon} name="file" />${name}<${Badge} tone="idle" label=${CLOSED_KINDS[kind]} /></span>`
      : html`<a class="entry" href=${link(name)}><${Icon} name=${kind} />${name}${kind === "folder" && "/"}</a>`),
    Size: ({ kind, size }) => kind === "file" && bytes(size),
    Modified: ({ modified }) => html`<${Time} at=${modified} />`,
  };
  return html`${truncated && html`<${Notice} tone="idle" text="Only ${number(entries.length)} entries are listed. Filter by name to find others." />`}
    <${Table} label="Entries" columns=${columns} rows=${entries} empty=${filter ? "No name matches" : "This folder is empty"} />`;
}

const Preview = ({ size, modified, text, truncated }) => html`
  <${Facts} facts=${{ Size: bytes(size), Modified: html`<${Time} at=${modified} />` }} />
  ${size > DOWNLOAD_MAX && html`<${Notice} tone="idle" text="Copy files above ${bytes(DOWNLOAD_MAX)} with \`muster cp\`." />`}
  ${text && truncated && html`<${Notice} tone="idle" text="The preview only shows the beginning of this file." />`}
  ${text ? html`<pre class="preview" tabindex="0" role="group" aria-label="Preview">${text}</pre>`
    : html`<${Empty}>${size ? "No preview, because this is not a text file" : "This file is empty"}<//>`}`;

function Download({ at, onError }) {
  const [isBusy, setBusy] = useState(false);
  const leaving = useMemo(() => new AbortController(), []);
  useEffect(() => () => leaving.abort(), []);
  const start = async () => {
    setBusy(true);
    onError(null);
    await download("/v1/volumes/download", at, (at.path || at.volume).split("/").pop(), leaving.signal).catch(onError);
    setBusy(false);
  };
  return html`<button class="primary" disabled=${isBusy} onClick=${start}>${isBusy ? "Downloading…" : "Download"}</button>`;
}
