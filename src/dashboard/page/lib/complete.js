// Suggests keys and values for the cursor's position in a Compose file. Only follows the indentation of block style.

const SUGGESTIONS_MAX = 8;
const KEY = /^( *(?:- +)*)["']?([\w.-]+)["']?:(?: +(.*))?$/;

/** Returns the keys that enclose a line with this indentation. */
function parents(lines, indentation) {
  const path = [];
  let depth = indentation;
  for (const line of lines.toReversed()) {
    const [, indent, key] = KEY.exec(line) ?? [];
    if (key && indent.length < depth) {
      path.unshift(key);
      depth = indent.length;
    }
  }
  return path;
}

/** `keys` is the response of `/v1/editor/keys`. Returns `{word, insert}` for each suggestion. */
export function suggest(keys, text, cursor) {
  const lines = text.slice(0, cursor).split("\n");
  const [, indent, key, typed] = /^( *(?:- +)*)(?:([\w-]+): +)?([\w-]*)$/.exec(lines.pop()) ?? [];
  if (typed === undefined || (text[cursor] ?? "\n") !== "\n") return [];
  const path = parents(lines, indent.length);
  const siblings = Object.entries(keys).map(([name, values]) => [name.split("."), values])
    .filter(([parts]) => parts.length === path.length + 1 && path.every((part, n) => [part, "*"].includes(parts[n])));
  const words = siblings.flatMap(([parts, values]) => (key ? values.filter(() => parts.at(-1) === key) : parts.slice(-1)));
  return words.filter((word) => word.startsWith(typed) && (key ? word !== typed : typed)).slice(0, SUGGESTIONS_MAX)
    .map((word) => ({ word, insert: word.slice(typed.length) + (key ? "" : ": ") }));
}
