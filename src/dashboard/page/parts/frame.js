// What surrounds the views: navigation, the person, warnings about the connection, and the sign-in page.

import { get, now, session, signOut } from "../lib/api.js";
import { NORMAL_MS, seesCluster, useClusterPoll } from "../lib/cluster.js";
import { clock, count, relative, sentence } from "../lib/format.js";
import { startLogin } from "../lib/login.js";
import { lastAnswer } from "../lib/poll.js";
import { href } from "../lib/route.js";
import { html, recall, remember, toast, useEffect, useShared, useState } from "../lib/ui.js";
import { ErrorNotice, Icon, Notice, Text } from "./basics.js";

const SECTIONS = ["overview", "apps", "hosts", "sites", "storage", "people", "events"];
/** Sections without a link of their own, and the link that is marked instead. */
const PARENTS = new Map([["deploy", "apps"], ["updates", "apps"], ["git", "apps"], ["backups", "storage"]]);
const TOAST_MS = 8000;

const isAdmin = (me) => Object.values(me.projects ?? {}).includes("admin");

const root = document.documentElement;
root.dataset.theme = recall("localStorage", "theme") ?? "";

/** Switches between light and dark. Choosing the system's theme follows the system again. */
function switchTheme() {
  const system = matchMedia("(prefers-color-scheme: dark)").matches ? "dark" : "light";
  const next = (root.dataset.theme || system) === "dark" ? "light" : "dark";
  root.dataset.theme = next === system ? "" : next;
  remember("localStorage", "theme", root.dataset.theme || null);
}

const Brand = () => html`<span class="brand">
  <svg viewBox="0 0 24 24" aria-hidden="true"><circle cx="12" cy="6.5" r="5" /><circle cx="6" cy="17" r="5" /><circle cx="18" cy="17" r="5" /></svg>
  muster
</span>`;

export function Frame({ me, outage, section, children }) {
  const sections = SECTIONS.filter((name) => seesCluster(me) || (name === "people" ? isAdmin(me) : name !== "hosts"));
  const current = PARENTS.get(section) ?? (section || "overview");
  return html`<div class="frame ${outage ? "stale" : ""}">
    <header>
      <button class="skip" onClick=${() => document.querySelector("h1")?.focus()}>Skip to content</button>
      <${Brand} />
      <nav aria-label="Main">
        ${sections.map((name) => html`<a href=${name === "overview" ? "#/" : href(name)} aria-current=${name === current ? "page" : null}>
          <${Icon} name=${name} />${sentence(name)}
        </a>`)}
      </nav>
      <div class="person">
        <p><strong>${me.name}</strong><span>${me.role}</span></p>
        <button class="plain" aria-label="Switch theme" title="Switch theme" onClick=${switchTheme}><${Icon} name="theme" /></button>
        <button class="plain" aria-label="Sign out" title="Sign out" onClick=${signOut}><${Icon} name="exit" /></button>
      </div>
    </header>
    <main>
      ${outage ? html`<${Outage} error=${outage} />` : html`<${Split} me=${me} />`}
      ${children}
      <${Toast} />
    </main>
  </div>`;
}

// The age is outside the alert, or screen readers would repeat the alert on every retry.
const Outage = ({ error }) => html`<div class="outage"><${Notice} tone="bad">
  <p role="alert"><strong>Connection lost.</strong> <${Text} text=${sentence(error.message)} />. Reconnecting…</p>
  <p class="hint">This page shows the state at ${clock(lastAnswer)}, ${relative(lastAnswer, now())}.</p>
<//></div>`;

/** An agent cannot tell a dead host from one on the other side of a split. */
function Split({ me }) {
  const hosts = useClusterPoll(me, "/v1/nodes", 2 * NORMAL_MS).data ?? [];
  const nAlive = hosts.filter((host) => host.liveness === "alive").length;
  if (nAlive === hosts.length) return null;
  const reach = `\`${hosts.find((host) => host.this)?.name}\` reaches ${nAlive} of ${count(hosts.length, "host")}`;
  return html`<${Notice} tone="warn" role="status" text="${reach}. What runs on the rest is unknown." />`;
}

function Toast() {
  const shown = useShared(toast);
  useEffect(() => {
    const timer = setTimeout(() => toast.set(null), TOAST_MS);
    return () => clearTimeout(timer);
  }, [shown]);
  return html`<div class="toast" role="status">${shown && html`<p><${Text} text=${sentence(shown.text)} /></p>`}</div>`;
}

function SingleSignOn() {
  const [provider, setProvider] = useState(null);
  useEffect(() => {
    // Links work without it.
    get("/v1/session/oidc").then(setProvider, () => {});
  }, []);
  const start = () => startLogin().catch((error) => session.set({ token: null, error }));
  return provider && html`<p><button class="primary" onClick=${start}>Sign in with ${new URL(provider.issuer).hostname}</button></p>`;
}

/** Shown without a session, or while `retrying` to reach the agent for the first time. */
export function Welcome({ reason, error, retrying }) {
  const title = retrying ? "Connecting…" : "Sign in";
  useEffect(() => {
    document.title = `${title} · muster`;
  }, [title]);
  const submit = (event) => {
    event.preventDefault();
    location.hash = `code=${event.target.elements.link.value.trim().split("#code=").pop()}`;
  };
  return html`<main class="welcome">
    <${Brand} />
    <h1>${title}</h1>
    ${reason && html`<${Notice} tone="idle" role="alert" text=${reason} />`}
    ${error && html`<${ErrorNotice} error=${error} />`}
    ${!retrying && html`<${SingleSignOn} />
      <p>Run <code>muster dashboard</code> on your machine, or ask an operator for a one-time link
        from <code>muster dashboard link</code>.</p>
      <form onSubmit=${submit}>
        <label class="field">One-time link<input name="link" required autocomplete="off" spellcheck=${false} /></label>
        <button class="primary">Sign in</button>
      </form>`}
  </main>`;
}
