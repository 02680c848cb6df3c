// Saves logs as a text file. A file that lacks the lines of a host says so, and a broken transfer saves nothing.

import { ApiError, now } from "./api.js";
import { saveFile } from "./download.js";
import { bytes, replicaName } from "./format.js";
import { splitLine } from "./lines.js";
import { readStream } from "./stream.js";

/** All lines are held in memory, to sort them by time. */
const SIZE_MAX = 100 * 1024 ** 2;

const broken = (cause) => new ApiError(0, `the download did not finish, so nothing was saved${cause ? `: ${cause}` : ""}`, "try again");

/** Returns a time in UTC, such as `2026-12-22T19:48:30Z`. */
const utc = (seconds) => new Date(seconds * 1000).toISOString().replace(/\.\d+/, "");

/**
 * Saves the lines of `query` that are before `until` and contain `search`. Returns `{name, nLines, missing}`, with the
 * names of the hosts that did not answer. Saves no file without lines.
 */
export async function downloadLogs({ query, until = Infinity, search }, signal) {
  const { lines, missing } = await readLines({ ...query, previous: "also", timestamps: true, notes: true }, until, search.toLowerCase(), signal);
  const name = `${[query.app, ...query.services, query.index, utc(Math.min(until, now())).replaceAll(":", ""), missing.length && "incomplete"].filter(Boolean).join("-")}.log`;
  const warning = missing.length ? `# INCOMPLETE: no answer from ${missing.join(", ")}, so lines may be missing\n` : "";
  lines.sort((a, b) => (a.stamp < b.stamp ? -1 : Number(a.stamp > b.stamp)));
  if (lines.length) saveFile(new Blob([warning, lines.map(({ row }) => row).join("")], { type: "text/plain" }), name);
  return { name, nLines: lines.length, missing };
}

async function readLines(query, until, search, signal) {
  const missing = new Set();
  const read = async (body, onLine) => {
    const onMissing = (hosts) => hosts.forEach(({ host }) => missing.add(host));
    await readStream("/v1/logs", body, { onLine, onMissing }, signal).catch((error) => {
      throw error.transient ? broken(error.message) : error;
    });
  };
  // The stream has no end marker, and also ends early if Docker or another host's agent stops. So this first asks for
  // the last line of each container, and then checks that it arrives. That is why the agent cannot apply the search.
  const awaited = new Map();
  await read({ ...query, tail: 1 }, (line) => awaited.set(line.container, { host: line.host, stamp: splitLine(line.line).stamp }));
  const lines = [];
  let size = 0;
  await read(query, ({ replica, host, container, line }) => {
    const { stamp, at, text } = splitLine(line);
    if (stamp >= awaited.get(container)?.stamp) awaited.delete(container);
    if (at >= until || !text.toLowerCase().includes(search)) return;
    const row = `${stamp}${replicaName(replica)} ${host} ${container} | ${text}\n`;
    size += row.length;
    if (size > SIZE_MAX) {
      throw new ApiError(413, `the logs are larger than ${bytes(SIZE_MAX)}, so nothing was saved`, "choose a shorter time, or run `muster logs`");
    }
    lines.push({ stamp, row });
  });
  if ([...awaited.values()].some(({ host }) => !missing.has(host))) throw broken();
  return { lines, missing: [...missing].toSorted() };
}
