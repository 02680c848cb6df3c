// Turns log and event streams into a bounded list of rows, without repeating lines after a reconnect.

import { now } from "./api.js";

/** Maximum number of rows on the page. */
export const ROWS_MAX = 1000;
/** Nobody reads faster, and drawing more rows would make the page slow. Bursts up to `ROWS_MAX` are shown in full. */
const ROWS_PER_SECOND = 200;
const CHARACTERS_MAX = 2000;
/** After a longer break, start at the end of the logs instead of reading everything in between. */
const GAP_MAX_SECONDS = 60;
/** The agent accepts this many resume positions. */
const CONTAINERS_MAX = 1000;
const EVENTS_SECONDS = 86400;

// oxlint-disable-next-line no-control-regex
const TERMINAL_CODES = /\x1b\[[0-9;?]*[ -/]*[@-~]|[\x00-\x08\x0b-\x1f\x7f]/g;
const TIMESTAMP = /^\d{4}-\d\d-\d\dT\S+ /;

/** Splits a line of a log into its timestamp with the space after it, that time in seconds, and the rest. */
export function splitLine(line) {
  const stamp = TIMESTAMP.exec(line)?.[0] ?? "";
  return { stamp, at: Date.parse(stamp.trim()) / 1000 || now(), text: line.slice(stamp.length) };
}

function printable(text) {
  const cut = text.length - CHARACTERS_MAX;
  return text.slice(0, CHARACTERS_MAX).replace(TERMINAL_CODES, "") + (cut > 0 ? `… (${cut} more characters)` : "");
}

/** Rows in the order of their time `at`. A row with `skipped` stands for that many lines. */
export class Rows {
  shown = [];
  waiting = [];
  skipped = 0;
  allowance = ROWS_MAX;
  nextKey = 0;

  add(row) {
    this.waiting.push(row);
    if (this.waiting.length >= 2 * ROWS_MAX) this.keepLast(ROWS_MAX);
  }

  keepLast(n) {
    if (this.waiting.length <= n) return;
    this.skipped += this.waiting.length - n;
    // Hosts send their backlog one after another, so the last to arrive are not always the newest.
    this.waiting = this.waiting.sort((a, b) => a.at - b.at).slice(-n);
  }

  /** Shows the rows that arrived in the last `seconds`. Returns true if there were any. */
  flush(seconds) {
    this.allowance = Math.min(ROWS_MAX - 1, this.allowance + ROWS_PER_SECOND * seconds);
    if (!this.waiting.length) return false;
    this.keepLast(Math.floor(this.allowance));
    this.allowance -= this.waiting.length;
    if (this.skipped) this.waiting.unshift({ at: this.waiting[0].at, skipped: this.skipped });
    for (const row of this.waiting) row.key = this.nextKey++;
    this.shown = [...this.shown, ...this.waiting].sort((a, b) => a.at - b.at).slice(-ROWS_MAX);
    this.waiting = [];
    this.skipped = 0;
    return true;
  }
}

/** The last position in each of several ordered outputs. Like `Places` in src/api/follow.rs. */
class Positions {
  bySource = new Map();

  /** The stream was reopened, and repeats lines. */
  rewind() {
    for (const position of this.bySource.values()) position.repeats = position.n;
  }

  /** `at` is a number or a text that sorts by time. Several lines may have the same. */
  isNew(source, at) {
    const last = this.bySource.get(source);
    if (last?.repeats && at < last.at) return false;
    if (last?.at !== at) {
      this.bySource.set(source, { at, n: 1, repeats: 0 });
    } else if (last.repeats) {
      last.repeats -= 1;
      return false;
    } else {
      last.n += 1;
    }
    return true;
  }
}

/** Reads `/v1/logs`. */
export class LogReader {
  constructor(query) {
    this.query = { ...query, follow: true, timestamps: true, notes: true };
    this.reset();
  }

  reset() {
    this.rows = new Rows();
    this.positions = new Positions();
    /** Time of the last line by container. */
    this.resume = new Map();
    this.began = null;
  }

  /** The stream is closed for a while, because the tab is hidden. */
  suspend() {
    this.suspended = now();
  }

  ask() {
    if (now() - this.suspended > GAP_MAX_SECONDS) this.reset();
    this.suspended = undefined;
    if (!this.resume.size) {
      this.began = Math.floor(now());
      return this.query;
    }
    this.positions.rewind();
    const newest = [...this.resume].sort((a, b) => b[1] - a[1]).slice(0, CONTAINERS_MAX);
    // One second earlier, because stdout and stderr may be out of order.
    const resume = Object.fromEntries(newest.map(([container, at]) => [container, Math.floor(at) - 1]));
    return { ...this.query, tail: null, since: this.began, resume };
  }

  take({ replica, host, stderr, line, container = `${host}/${replica.service}/${replica.index}` }) {
    const { stamp, at, text } = splitLine(line);
    if (stamp && !this.positions.isNew(`${container} ${stderr}`, stamp)) return false;
    this.resume.set(container, at);
    this.rows.add({ at, replica, host, container, stderr, text: printable(text) });
    return true;
  }
}

/** Reads `/v1/logs` once, including removed containers, and keeps the last rows before `until`. */
export class PastLogReader {
  isFinite = true;
  kept = [];
  nextKey = 0;

  constructor(query, until = Infinity) {
    // The agent knows no end time, and filters after it has taken the tail.
    const tail = until === Infinity && !query.grep ? ROWS_MAX : undefined;
    this.query = { ...query, tail, previous: "also", timestamps: true, notes: true };
    this.until = until;
  }

  ask() {
    return this.query;
  }

  take({ line, ...source }) {
    const { at, text } = splitLine(line);
    if (at < this.until) this.kept.push({ ...source, key: this.nextKey++, at, text: printable(text) });
    if (this.kept.length >= 2 * ROWS_MAX) this.kept = this.lastRows();
  }

  lastRows() {
    return this.kept.toSorted((a, b) => a.at - b.at).slice(-ROWS_MAX);
  }
}

/** Reads `/v1/events`. */
export class EventReader {
  rows = new Rows();
  positions = new Positions();

  constructor(app) {
    this.query = { app, since: Math.floor(now()) - EVENTS_SECONDS, follow: true, notes: true };
  }

  /** Hosts keep few events, so there is no need to skip any after a break. */
  suspend() {}

  ask() {
    this.positions.rewind();
    return this.query;
  }

  take(event) {
    // Every host sees these, and the agent passes on whichever report comes first.
    const source = /^host_(alive|suspect|dead|gone)$/.test(event.kind) ? "" : event.host;
    const isNew = this.positions.isNew(source, event.at);
    if (isNew) this.rows.add(event);
    return isNew;
  }
}
