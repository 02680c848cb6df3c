// A shell in a container. The terminal library is only loaded when one is opened.

import { replicaName } from "../lib/format.js";
import { openShell } from "../lib/shell.js";
import { html, useEffect, useRef, useState } from "../lib/ui.js";
import { Card, Empty, ErrorNotice, Notice, Select } from "../parts/basics.js";

const COMMAND = ["sh", "-c", "command -v bash >/dev/null && exec bash; exec sh"];
/** Keys that phones lack. */
const KEYS = { "Ctrl+C": "\x03", Tab: "\t", Esc: "\x1b", Up: "\x1b[A" };
/** WebSockets cannot slow the sender down, so output is dropped while the terminal is this many bytes behind. */
const BACKLOG_MAX = 2 * 1024 * 1024;

let stylesheet;

async function loadTerminal() {
  stylesheet ??= new Promise((resolve) => {
    const link = Object.assign(document.createElement("link"), { rel: "stylesheet", href: "/assets/vendor/xterm.css" });
    link.onload = link.onerror = resolve;
    document.head.append(link);
  });
  const [{ Terminal }, { FitAddon }] = await Promise.all([import("../vendor/xterm.js"), import("../vendor/xterm-fit.js"), stylesheet]);
  const terminal = new Terminal({
    fontFamily: getComputedStyle(document.documentElement).getPropertyValue("--mono"),
    fontSize: 13,
    minimumContrastRatio: 4.5,
    theme: { background: "#101218" },
    // Output of containers stays text.
    linkHandler: { activate() {} },
  });
  const fit = new FitAddon();
  terminal.loadAddon(fit);
  // Keyboard users need a way out.
  terminal.attachCustomKeyEventHandler((event) => !(event.key === "Tab" && event.shiftKey));
  return { terminal, fit };
}

/** Shows a terminal in `element` and connects it. Returns `{terminal, shell, dispose()}`. */
function connect({ terminal, fit }, element, replica, setStatus) {
  terminal.open(element);
  fit.fit();
  let backlog = 0;
  const request = {
    ...replica,
    hook: { command: COMMAND, environment: { TERM: "xterm-256color" } },
    terminal: { columns: terminal.cols, rows: terminal.rows },
  };
  const shell = openShell(request, {
    onBegun() {
      setStatus({ open: true });
      terminal.focus();
    },
    onOutput(bytes) {
      if (backlog > BACKLOG_MAX) return setStatus((status) => (status.skipped ? status : { ...status, skipped: true }));
      backlog += bytes.length;
      return terminal.write(bytes, () => (backlog -= bytes.length));
    },
    onEnded: setStatus,
  });
  terminal.onData(shell.type);
  terminal.onResize(({ cols, rows }) => shell.resize(cols, rows));
  const observer = new ResizeObserver(() => fit.fit());
  observer.observe(element);
  const dispose = () => {
    observer.disconnect();
    shell.close();
    terminal.dispose();
  };
  return { terminal, shell, dispose };
}

export function Shell({ detail, query }) {
  const running = detail.replicas.filter((one) => one.phase === "running" && !one.held);
  const [name, setName] = useState(`${query.get("service")}/${query.get("index")}`);
  const chosen = running.find((one) => replicaName(one.replica) === name) ?? running[0];
  const [target, setTarget] = useState(null);
  const [status, setStatus] = useState({});
  const [spoken, setSpoken] = useState(false);
  const [link, setLink] = useState(null);
  const element = useRef();

  useEffect(() => {
    setStatus({});
    if (!target) return undefined;
    let connection;
    let current = true;
    loadTerminal().then((loaded) => {
      if (!current) return loaded.terminal.dispose();
      connection = connect(loaded, element.current, target, setStatus);
      return setLink(connection);
    }, () => setStatus({ error: { message: "cannot load the terminal", hint: "reload the page" } }));
    return () => {
      current = false;
      connection?.dispose();
      setLink(null);
    };
  }, [target]);
  useEffect(() => {
    if (link) link.terminal.options.screenReaderMode = spoken;
  }, [link, spoken]);

  const ended = status.error || status.code !== undefined;
  const active = target && !ended;
  const options = [...new Set(running.map((one) => replicaName(one.replica)))].map((one) => [one, one]);
  const actions = html`
    ${!active && chosen && html`<${Select} label="Replica" value=${replicaName(chosen.replica)} options=${options} onChange=${setName} />`}
    ${active && html`<button onClick=${() => setTarget(null)}>Close shell</button>`}
    ${!active && chosen && html`<button class="primary" onClick=${() => setTarget({ ...chosen.replica })}>Open shell</button>`}`;
  const state = active && (status.open ? { tone: "good", label: "connected" } : { tone: "busy", label: "connecting" });
  const press = (text) => {
    link.shell.type(text);
    link.terminal.focus();
  };
  return html`<${Card} title=${target ? `Shell in ${replicaName(target)}` : "Shell"} state=${state} actions=${actions}>
    ${!target && html`<${Empty}>${chosen
      ? html`Starts <code>bash</code> or <code>sh</code> in <code>${chosen.container}</code> on ${chosen.host}. It ends when you leave this view.`
      : "No replica is running."}<//>`}
    ${status.error && html`<${ErrorNotice} error=${status.error} />`}
    ${status.code !== undefined && html`<${Notice} tone="idle" role="status" text="The shell exited with code ${status.code}." />`}
    ${status.skipped && html`<${Notice} tone="warn" role="status" text="Some output was skipped because it arrived too fast." />`}
    <div class="terminal-box" hidden=${!target}><div ref=${element} /></div>
    ${status.open && html`<div class="more">
      ${Object.entries(KEYS).map(([key, text]) => html`<button onClick=${() => press(text)}>${key}</button>`)}
      <label class="field"><input type="checkbox" checked=${spoken} onChange=${() => setSpoken(!spoken)} />Screen reader mode</label>
      <span>Shift+Tab leaves the terminal.</span>
    </div>`}
  <//>`;
}
