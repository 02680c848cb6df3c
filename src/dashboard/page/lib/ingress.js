// Adds a site to the text of a Compose file. Text is only inserted, so comments and formatting stay. Each edit is a
// guess, which counts only if the file then parses to the same data plus the site.

const KEY = "x-ingress";
/** Stands for a tag of Compose, such as `!override`, in parsed data. */
const TAGGED = "!";
/** Maximum number of places at which the end of a value in flow style is tried. */
const ENDS_MAX = 100;

/** The reason why a person has to make the edit. */
export class Unsafe extends Error {}

async function parser() {
  await import("../vendor/js-yaml.js");
  const { FAILSAFE_SCHEMA, Type, load, types } = globalThis.jsyaml;
  const tags = ["scalar", "sequence", "mapping"].map((kind) => new Type("!", { kind, multi: true, construct: (data) => ({ [TAGGED]: data }) }));
  const schema = FAILSAFE_SCHEMA.extend({ implicit: [types.merge], explicit: tags });
  return (text) => {
    try {
      // The copy separates what aliases share.
      return JSON.parse(JSON.stringify(load(text, { schema }) ?? {}));
    } catch {
      return null;
    }
  };
}

const isMapping = (value) => typeof value === "object" && value !== null && !Array.isArray(value);
const canonical = (data) => JSON.stringify(data, (_, value) => (isMapping(value) ? Object.fromEntries(Object.keys(value).sort().map((key) => [key, value[key]])) : value));

/** Returns the YAML of a site. `options` are keys of `x-ingress` with plain words as values; empty ones are left out. */
export function siteText(host, options) {
  const name = /^[a-z][\w-]*\.[\w./-]+$/i.test(host) ? host : JSON.stringify(host);
  const given = Object.entries(options).filter(([, value]) => value).map(([key, value]) => `, ${key}: ${value}`);
  return given.length ? `{host: ${name}${given.join("")}}` : name;
}

/**
 * Returns the one of `files` (`{name, text, readOnly}`, main file first) that changes, with its new text. `hasSites`
 * says whether the service has any now. Throws `Unsafe`.
 */
export async function addSite(files, service, site, hasSites) {
  const parse = await parser();
  const parsed = files.map((file) => ({ file, data: parse(file.text) }));
  const { file, data } = choose(parsed, service, hasSites);
  const [old, added] = [data.services[service][KEY], parse(site)];
  const values = old === undefined ? [added] : [[old, added].flat(), [added, old].flat()];
  const wanted = values.map((value) => canonical({ ...data, services: { ...data.services, [service]: { ...data.services[service], [KEY]: value } } }));
  const text = file.text.replaceAll("\r\n", "\n");
  const [key, guess] = old === undefined ? [service, withKey] : [KEY, withItem];
  for (const place of placesOf(text, key)) {
    for (const edited of guess(text, place, site)) {
      if (wanted.includes(canonical(parse(edited)))) return { ...file, text: text === file.text ? edited : edited.replaceAll("\n", "\r\n") };
    }
  }
  throw new Unsafe(`the form cannot change only \`${service}\` in \`${file.name}\`, which may share its settings through an anchor`);
}

function choose(parsed, service, hasSites) {
  const unread = parsed.find(({ file, data }) => !data || file.readOnly);
  if (unread) throw new Unsafe(`the form cannot read \`${unread.file.name}\``);
  const heir = parsed.flatMap(({ data }) => Object.entries(data.services ?? {}))
    .find(([name, one]) => name !== service && (one?.extends?.service ?? one?.extends) === service);
  if (heir) throw new Unsafe(`\`${heir[0]}\` extends \`${service}\`, and would get the site too`);
  const defining = parsed.filter(({ data }) => isMapping(data.services?.[service]));
  const all = defining.map(({ data }) => data.services[service]);
  if (!all.length) throw new Unsafe(`no stored file defines \`${service}\``);
  if (all.some((one) => TAGGED in one || (isMapping(one[KEY]) && TAGGED in one[KEY]))) throw new Unsafe(`\`${service}\` uses \`!override\` or \`!reset\``);
  const owners = defining.filter((_, n) => KEY in all[n]);
  if (owners.length > 1) throw new Unsafe(`several files set \`${KEY}\` for \`${service}\``);
  if (all.some((one) => [null, "", "~", "null", "false"].includes(one[KEY]))) throw new Unsafe(`\`${KEY}\` is switched off for \`${service}\``);
  if (!owners.length && hasSites) throw new Unsafe(`\`${service}\` gets its sites from labels or \`extends\`, and \`${KEY}\` would replace them`);
  return owners[0] ?? defining[0];
}

/** Yields what may be the key: its indentation, and the offsets after its colon, of its value and of the line's end. */
function* placesOf(text, key) {
  const name = key.replace(/[^\w-]/g, "\\$&");
  for (const match of text.matchAll(new RegExp(`((?<![\\w.-])(["']?)${name}\\2[ \\t]*:)[ \\t]*(?:&\\S+[ \\t]*)?`, "g"))) {
    const value = match.index + match[0].length;
    const indent = /^ */.exec(text.slice(text.lastIndexOf("\n", match.index) + 1))[0];
    yield { indent, colon: match.index + match[1].length, value, end: `${text}\n`.indexOf("\n", value) };
  }
}

const insert = (text, at, added) => text.slice(0, at) + added + text.slice(at);
/** Returns the offset of the next character that is neither space nor comment. */
const skipBlank = (text, at) => at + /^(?:\s|#.*)*/.exec(text.slice(at))[0].length;

/** Returns the indentation and the end of the block below a key, if it has one. */
function blockOf(text, { indent, value, end }) {
  if (skipBlank(text, value) <= end) return null;
  let [block, at] = [null, end];
  for (const line of text.slice(end + 1).split("\n")) {
    at += line.length + 1;
    const [, spaces, first] = /^( *)\s*(.?)/.exec(line);
    if (!first || (first === "#" && spaces.length <= indent.length)) continue;
    // A list may be as far left as its key.
    if (spaces.length <= indent.length && !line.startsWith(`${indent}- `)) break;
    if (first !== "#") block = { indent: block?.indent ?? spaces, end: at };
  }
  return block;
}

/** Yields the offsets at which a value in flow style may end. */
function* endsOf(text, from) {
  const ends = [...text.slice(from).matchAll(/\S(?=\s*[,\]}]|\s+#|[ \t]*$)/gm)];
  for (const { index } of ends.slice(0, ENDS_MAX)) yield from + index + 1;
}

/** Yields guesses that add the key to the service at `place`. */
function* withKey(text, place, site) {
  const entry = `${KEY}: ${site}`;
  const start = skipBlank(text, place.value);
  const block = blockOf(text, place);
  const alias = /^\*[^\s,\]}]+/.exec(text.slice(start));
  if (alias) {
    yield insert(insert(text, start + alias[0].length, `, ${entry}}`), start, "{<<: ");
  } else if (text[start] === "{") {
    yield* inFlow(text, start, entry);
  } else if (block) {
    for (const at of [block.end, place.end]) yield insert(text, at, `\n${block.indent}${entry}`);
  }
}

/** Yields guesses that add an entry to the collection whose bracket is at `start`. */
function* inFlow(text, start, entry) {
  if (/[\]}]/.test(text[skipBlank(text, start + 1)])) yield insert(text, start + 1, entry);
  for (const end of endsOf(text, start)) if (/^,?\s*(#.*\s*)*[\]}]/.test(text.slice(end).trimStart())) yield insert(text, end, `, ${entry}`);
  yield insert(text, start + 1, `${entry}, `);
}

/** Yields guesses that add a site to the `x-ingress` at `place`, which becomes a list. */
function* withItem(text, place, site) {
  const start = skipBlank(text, place.value);
  const block = blockOf(text, place);
  if (text[start] === "[") {
    yield* inFlow(text, start, site);
  } else if (block) {
    const item = `\n${block.indent}- ${site}`;
    if (text[start] === "-") yield insert(text, block.end, item);
    else yield `${text.slice(0, start)}- ${text.slice(start, block.end).replace(/\n(?=.)/g, "\n  ")}${item}${text.slice(block.end)}`;
  } else {
    // Block style first: `${NAME}` is not valid between brackets.
    const dash = `\n${place.indent}  -`;
    yield insert(insert(text, place.end, `${dash} ${site}`), place.colon, dash);
    for (const end of endsOf(text, start)) yield insert(insert(text, end, `, ${site}]`), skipBlank(text, place.colon), "[");
  }
}
