// Backups, restores and moves. The agent runs them, so they continue when the page is closed.

import { now, post } from "../lib/api.js";
import { FAST_MS, useClusterPoll } from "../lib/cluster.js";
import { sentence } from "../lib/format.js";
import { refresh } from "../lib/poll.js";
import { href } from "../lib/route.js";
import { html, recall, remember, toast, useEffect, useRef, useState } from "../lib/ui.js";
import { Badge, Card, Text, Time } from "./basics.js";

const TASKS = "/v1/volumes/tasks";
const TONES = { running: "busy", done: "good", failed: "bad", cancelled: "idle", unknown: "warn" };
/** The outcome of a task that this browser started, and that the agent no longer knows. */
const LOST = {
  title: "your last task",
  apps: [],
  state: "unknown",
  error: { message: "the agent no longer knows it, probably after a restart", hint: "check the volume and its app before you try again" },
};

/** Starts a task, and returns the message for the person. */
export async function startTask(action, request, expected) {
  const { id, title } = await post(`${TASKS}/start`, { action, request, expected });
  remember("localStorage", "task", id);
  refresh((path) => path === TASKS);
  scrollTo(0, 0);
  return `started the ${title}; it continues if you close this page`;
}

const showError = (error) => toast.set({ text: error.message });

function Task({ id, title, apps, started, state, step, cancellable, notes = [], error, mayCancel, progress }) {
  const lines = state === "running" && !step ? progress : [step, ...notes, error?.message, error?.hint];
  const cancel = () => post(`${TASKS}/cancel`, { id }).then(() => refresh(), showError);
  return html`<li>
    <div class="card-head">
      <div class="title">
        <h3><${Text} text=${sentence(title)} /></h3>
        <span role="status"><${Badge} tone=${TONES[state]} label=${state} /></span>
        <span class="hint"><${Time} at=${started} /></span>
        ${apps.map((app) => html`<a href=${href("apps", app)}>Open ${app}</a>`)}
      </div>
      ${cancellable && mayCancel && html`<button onClick=${cancel}>Cancel move</button>`}
    </div>
    ${lines.filter(Boolean).map((line) => html`<p class="hint"><${Text} text=${sentence(line)} /></p>`)}
  </li>`;
}

/** The newest task, and those that are running or have failed. `progress` says what the hosts are backing up or restoring. */
export function Tasks({ me, ...rest }) {
  const { data } = useClusterPoll(me, TASKS, FAST_MS);
  const [showsAll, setShowsAll] = useState(false);
  const [lost, setLost] = useState([]);
  const ended = useRef();
  useEffect(() => {
    if (!data) return;
    const ids = data.filter((task) => task.state !== "running").map((task) => task.id);
    if (ended.current && ids.some((id) => !ended.current.includes(id))) refresh();
    ended.current = ids;
    // An id is the start time in milliseconds. A response from just before that cannot have it.
    const id = Number(recall("localStorage", "task"));
    const isLost = id > 0 && !data.some((task) => task.id === id) && now() * 1000 > id + 5 * FAST_MS;
    if (isLost) setLost([{ ...LOST, id, started: id / 1000 }]);
    if (isLost || ids.includes(id)) remember("localStorage", "task", null);
  }, [data]);
  const all = [...(data ?? []), ...lost.filter(({ id }) => !data?.some((task) => task.id === id))];
  if (!all.length) return null;
  const shown = all.filter((task, n) => showsAll || n === 0 || !["done", "cancelled"].includes(task.state));
  const more = shown.length < all.length && html`<button onClick=${() => setShowsAll(true)}>Show all</button>`;
  return html`<${Card} title="Activity" actions=${more}>
    <ol class="history">${shown.map((task) => html`<${Task} key=${task.id} ...${task} ...${rest} />`)}</ol>
  <//>`;
}
