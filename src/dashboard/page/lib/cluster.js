// Data that several views use: the signed-in person, hosts and apps. The agent enforces access; the page only hides
// what the agent would refuse.

import { appPath, get } from "./api.js";
import { ME, usePoll } from "./poll.js";
import { useEffect, useRef, useShared, useState, visible } from "./ui.js";

export const FAST_MS = 2000;
export const NORMAL_MS = 5000;
/** For resources that change rarely, or that make the agent ask every host. */
export const SLOW_MS = 60_000;

/** Maximum number of apps whose details are requested in one second. */
const DETAILS_MAX = 4;
const SETTLED_MS = 300_000;

export const useMe = () => usePoll(ME, 10_000);

export const seesCluster = (me) => me.role !== "member";
export const changesCluster = (me) => me.role === "operator";

/** Returns the projects that a person was allowed to deploy by name. */
export const ownProjects = (me) =>
  Object.keys(me.projects ?? {}).filter((app) => ["deployer", "admin"].includes(me.projects[app]));

export const changesApp = (me, app) => changesCluster(me) || ownProjects(me).includes(app);
export const managesApp = (me, app) => changesCluster(me) || me.projects?.[app] === "admin";
export const deploys = (me) => changesCluster(me) || ownProjects(me).length > 0;

/** Like `usePoll`, for a resource that members may not read. */
export const useClusterPoll = (me, path, everyMs) => usePoll(seesCluster(me) ? path : null, everyMs);

const stamp = (app) => `${app.revision} ${app.ready} ${app.wanted}`;

/**
 * Returns a map from app names to `{detail, error}`. The list of apps says nothing about updates and failures, and
 * polling every app would be expensive. So an app is only requested again soon if it changed or has not settled.
 * A failover leaves no trace in the list, so all are requested again after the tab was hidden, or when `epoch` changes.
 */
export function useAppDetails(apps = [], epoch = "") {
  const known = useRef(new Map()).current;
  const [, setRound] = useState(0);
  const isVisible = useShared(visible);
  const stamps = apps.map((app) => `${app.app} ${stamp(app)}`).join();
  useEffect(() => known.forEach((entry) => Object.assign(entry, { stamp: null })), [epoch, isVisible]);
  useEffect(() => {
    if (!isVisible) return undefined;
    let timer;
    let stopped = false;
    const load = async (app) => {
      const keepLast = (error) => ({ detail: known.get(app.app)?.detail, error });
      const result = await get(appPath(app.app)).then((detail) => ({ detail }), keepLast);
      known.set(app.app, { ...result, stamp: stamp(app), at: performance.now() });
    };
    const round = async () => {
      const due = dueApps(apps, known);
      await Promise.all(due.map(load));
      if (stopped) return;
      if (due.length) setRound((n) => n + 1);
      timer = setTimeout(round, 1000);
    };
    round();
    return () => {
      stopped = true;
      clearTimeout(timer);
    };
  }, [stamps, isVisible]);
  return known;
}

function dueApps(apps, known) {
  const unsettled = apps.filter((app) => !known.get(app.app)?.detail?.settled);
  const unsettledMs = Math.max(NORMAL_MS, unsettled.length * 1000);
  const dueAt = (app) => {
    const entry = known.get(app.app);
    if (entry?.stamp !== stamp(app)) return app.ready < app.wanted ? -2 : -1;
    return entry.at + (entry.detail?.settled && !entry.error ? SETTLED_MS : unsettledMs);
  };
  const due = apps.filter((app) => dueAt(app) <= performance.now());
  return due.sort((a, b) => dueAt(a) - dueAt(b)).slice(0, DETAILS_MAX);
}
