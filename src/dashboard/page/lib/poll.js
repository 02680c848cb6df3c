// Keeps API resources up to date while a visible component uses them. Components share one request per path.

import { get, now, session } from "./api.js";
import { Shared, useLayoutEffect, useShared, visible } from "./ui.js";

/** Every signed-in person may read this, so it also shows whether the agent answers. */
export const ME = "/v1/me";
const RETRY_MS = 2000;
/** Resources that no component uses are kept this long, so that going back shows them at once. */
const KEEP_MS = 60_000;

const resources = new Map();
const NOTHING = new Shared({});

/** Time of the last successful response, in seconds since 1970. */
export let lastAnswer = null;

/** Its value is `{data, at, error}`. After an error, `data` is the last response and `at` its time. */
class Resource extends Shared {
  /** One `{everyMs}` for each component. */
  users = new Set();
  asked = -Infinity;

  constructor(path) {
    super({});
    this.path = path;
  }

  schedule() {
    clearTimeout(this.timer);
    if (this.loading) return;
    if (!this.users.size) {
      this.timer = setTimeout(() => resources.get(this.path) === this && resources.delete(this.path), KEEP_MS);
    } else if (visible.value) {
      const intervals = [...this.users].map((user) => user.everyMs);
      if (this.path === ME && this.value.error) intervals.push(RETRY_MS);
      const waitMs = this.asked + Math.min(...intervals) - performance.now();
      if (waitMs > 0) this.timer = setTimeout(() => this.load(), waitMs);
      else this.load();
    }
  }

  async load() {
    this.loading = true;
    this.outdated = false;
    try {
      const data = await get(this.path);
      const recovered = this.path === ME && this.value.error;
      lastAnswer = now();
      this.set({ data, at: lastAnswer });
      if (recovered) refresh((path) => path !== ME);
    } catch (error) {
      // Data that was removed or is no longer ours must not stay on the screen.
      const isGone = error.status === 403 || error.status === 404;
      this.set(isGone ? { error } : { ...this.value, error });
      if (error.transient && this.path !== ME) refresh((path) => path === ME);
    }
    this.loading = false;
    this.asked = this.outdated ? -Infinity : performance.now();
    this.schedule();
  }
}

function resource(path) {
  if (!resources.has(path)) resources.set(path, new Resource(path));
  return resources.get(path);
}

/** Starts a request before a component needs it. */
export function prefetch(path) {
  resource(path).load();
}

/** Loads resources again now, or when they are next used. */
export function refresh(matches = () => true) {
  for (const one of resources.values()) {
    if (!matches(one.path)) continue;
    one.asked = -Infinity;
    one.outdated = true;
    one.schedule();
  }
}

/** Returns `{data, at, error}` for a path, and `{}` if the path is null or has not been loaded yet. */
export function usePoll(path, everyMs) {
  const one = path ? resource(path) : NOTHING;
  useLayoutEffect(() => {
    if (one === NOTHING) return undefined;
    const user = { everyMs };
    one.users.add(user);
    one.schedule();
    return () => {
      one.users.delete(user);
      one.schedule();
    };
  }, [one, everyMs]);
  return useShared(one);
}

visible.listen(() => resources.forEach((one) => one.schedule()));
// The next person may see less.
session.listen(() => resources.clear());
