// Splits code into tokens with Prism. Only its tokenizer is used, so the text never becomes HTML.

/** Above these lengths, colouring on every key would slow down typing. */
const TEXT_MAX = 50_000;
const LINE_MAX = 2000;

let loading;

/** Returns `yaml`, `ini` or null for a file of the editor. */
export function languageOf({ name, isCompose, hasVariables }) {
  if (isCompose || /\.ya?ml$/.test(name)) return "yaml";
  return hasVariables || /\.(env|ini)$|^Shell variables$/.test(name) ? "ini" : null;
}

/** Loads Prism once. Returns `tokenize(text, language)`, which returns strings and `{type, content}`, or null. */
export const loadTokenizer = () => (loading ??= load());

async function load() {
  // Otherwise Prism searches the page for elements to rewrite.
  globalThis.Prism = { manual: true };
  await import("../vendor/prism.js");
  await Promise.all([import("../vendor/prism-yaml.js"), import("../vendor/prism-ini.js")]);
  const { languages, tokenize } = globalThis.Prism;
  // Prism also takes a `#` inside a word for a comment, as in a password or a URL.
  languages.yaml.comment = { pattern: /(^|\s)#.*/, lookbehind: true };
  const fits = (text) => text.length <= TEXT_MAX && text.split("\n").every((line) => line.length <= LINE_MAX);
  return (text, language) => (fits(text) ? tokenize(text, languages[language]) : null);
}
