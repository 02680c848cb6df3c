// Formats numbers, sizes and times for people.

export const UNKNOWN = "–";

/** Formats a number with about three significant digits, and all digits before the point. */
export function number(value) {
  if (!Number.isFinite(value)) return UNKNOWN;
  // Starting `Intl.NumberFormat` would delay the first view.
  const text = String(Number(value.toFixed([100, 10, 0.1].filter((limit) => value < limit).length)));
  return value < 100 ? text : text.replace(/\B(?=(\d{3})+$)/g, ",");
}

export function bytes(value) {
  if (!Number.isFinite(value)) return UNKNOWN;
  const units = ["B", "KiB", "MiB", "GiB", "TiB"];
  const power = Math.min(Math.floor(Math.log2(Math.max(value, 1)) / 10), units.length - 1);
  return `${number(value / 1024 ** power)} ${units[power]}`;
}

/** Returns a number with its noun: `1 host`, `2 hosts`. */
export const count = (n, noun) => `${number(n)} ${noun}${n === 1 ? "" : "s"}`;

export const cores = (value) => (Number.isFinite(value) ? count(value, "core") : UNKNOWN);

export const sum = (items, value) => items.reduce((total, item) => total + value(item), 0);

export function duration(seconds) {
  if (seconds < 60) return `${Math.max(0, Math.floor(seconds))} s`;
  if (seconds < 3600) return `${Math.floor(seconds / 60)} min`;
  if (seconds < 2 * 86400) return `${Math.floor(seconds / 3600)} h`;
  return count(Math.floor(seconds / 86400), "day");
}

/** Returns `5 min ago` or `in 3 days`. */
export const relative = (at, now) => (at > now + 5 ? `in ${duration(at - now)}` : `${duration(now - at)} ago`);

/** Returns the local date and time for seconds since 1970. */
export const date = (at) => new Date(at * 1000).toLocaleString(undefined, { dateStyle: "medium", timeStyle: "medium" });

/** Returns the local time of day for seconds since 1970. */
export function clock(at) {
  const date = new Date(at * 1000);
  return [date.getHours(), date.getMinutes(), date.getSeconds()].map((n) => String(n).padStart(2, "0")).join(":");
}

/** Describes which backups are kept: `7 daily, 5 weekly`. */
export const retention = (keep) => Object.entries(keep).filter(([, n]) => n).map(([period, n]) => `${n} ${period}`).join(", ");

export const replicaName = ({ service, index }) => `${service}/${index}`;

export const shortCommit = (id) => id.slice(0, 7);

/** Capitalizes a message of the API. */
export const sentence = (text) => text.charAt(0).toUpperCase() + text.slice(1);
