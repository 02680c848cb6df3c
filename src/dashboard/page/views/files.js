// The files of a volume, read-only: `#/storage/VOLUME/HOST?path=PATH`.

import { post } from "../lib/api.js";
import { NORMAL_MS, changesCluster } from "../lib/cluster.js";
import { usePoll } from "../lib/poll.js";
import { href } from "../lib/route.js";
import { html } from "../lib/ui.js";
import { Empty, Page } from "../parts/basics.js";
import { Browser, pathOf, withPath } from "../parts/browser.js";

const TEXTS = {
  truncated: "filter by name to find others",
  tooLarge: "copy it with `muster cp`",
  noPreview: "No preview, because this is not a text file",
};
const BROKEN = {
  message: "the file changed or the connection broke, so nothing was saved",
  hint: "try again; stop the app if it keeps writing to the file",
};

export function Files({ me, name: volume, tab: host, query }) {
  const hasBackups = usePoll(changesCluster(me) ? "/v1/volumes/backups" : null, NORMAL_MS).data?.settings;
  const path = pathOf(query);
  const at = { volume, host, path };
  const save = ({ kind }) => kind === "file" && {
    path: "/v1/volumes/download",
    body: at,
    name: (path || volume).split("/").pop(),
    isComplete: (blob, headers) => blob.size === Number(headers.get("Content-Length")),
    broken: BROKEN,
  };
  const actions = hasBackups && html`<a class="button" href="${withPath(href("backups", volume), path)}&host=${encodeURIComponent(host)}">Open in backups</a>`;
  return html`<${Page} title=${volume} parent="Storage" state=${host && { tone: "idle", label: `read-only, on ${host}` }} actions=${actions}>
    ${host ? html`<${Browser} key=${`${host}/${path}`} view=${href("storage", volume, host)} path=${path} texts=${TEXTS}
        read=${(filter) => post("/v1/volumes/browse", { ...at, filter })} save=${save} />`
      : html`<${Empty}>This address names no host. Choose the volume under <a href="#/storage">Storage</a>.<//>`}
  <//>`;
}
