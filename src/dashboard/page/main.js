// Starts the page: signs in, and chooses the view.

import { session, signIn } from "./lib/api.js";
import { changesCluster, seesCluster, useMe } from "./lib/cluster.js";
import { finishLogin } from "./lib/login.js";
import { ME, prefetch } from "./lib/poll.js";
import { route, takeCode } from "./lib/route.js";
import { Shared, html, render, toast, useErrorBoundary, useShared } from "./lib/ui.js";
import { Empty, ErrorNotice, Page } from "./parts/basics.js";
import { Frame, Welcome } from "./parts/frame.js";
import { Overview } from "./views/overview.js";

/** The other views are loaded this long after the start, unless one is needed earlier. */
const PRELOAD_MS = 1000;

/** `{views}` or `{error}` once loading has ended. */
const others = new Shared(null);
const loadOthers = () => import("./views/index.js").then((views) => others.set({ views }), (error) => others.set({ error }));

function View({ me, at }) {
  const loaded = useShared(others);
  const [crash] = useErrorBoundary((error) => console.error(error));
  if (!at.section && !crash) return html`<${Overview} me=${me} />`;
  const error = crash ?? loaded?.error;
  if (error) {
    return html`<${Page} title="This view cannot be shown">
      <${ErrorNotice} error=${error} />
      <p><button onClick=${() => location.reload()}>Reload the page</button></p>
    <//>`;
  }
  if (!loaded) {
    loadOthers();
    return html`<${Empty}>Loading…<//>`;
  }
  const isHidden = (at.section === "hosts" && !seesCluster(me)) || (at.section === "backups" && !changesCluster(me));
  const Chosen = isHidden ? null : loaded.views.choose(at);
  if (Chosen) return html`<${Chosen} me=${me} ...${at} />`;
  return html`<${Page} title="Page not found"><${Empty}>This page does not exist, or your role does not include it.<//><//>`;
}

function SignedIn() {
  const me = useMe();
  const at = useShared(route);
  if (!me.data) return me.error ? html`<${Welcome} error=${me.error} retrying />` : null;
  return html`<${Frame} me=${me.data} outage=${me.error} section=${at.section}>
    <${View} key=${`${at.section}/${at.name}`} me=${me.data} at=${at} />
  <//>`;
}

function Root() {
  const { token, reason, error } = useShared(session);
  return token ? html`<${SignedIn} key=${token} />` : html`<${Welcome} reason=${reason} error=${error} />`;
}

async function signInFromAddress() {
  const code = takeCode();
  try {
    await (code === null ? finishLogin() : signIn("/v1/session", { code }));
  } catch (error) {
    if (session.value.token) toast.set({ text: `${error.message}; you are still signed in as before` });
    else session.set({ token: null, error });
  }
}

addEventListener("hashchange", signInFromAddress);
if (route.value.section) loadOthers();
await signInFromAddress();
if (session.value.token) [ME, "/v1/apps"].forEach(prefetch);
render(html`<${Root} />`, document.getElementById("root"));
// Load them while the agent answers: browsers do not retry a failed import.
setTimeout(loadOthers, PRELOAD_MS);
