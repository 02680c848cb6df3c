//! Finds the types of the API in the source, with their doc comments and serde attributes. Knows no JSON Schema.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use syn::ext::IdentExt;
use syn::parse::{ParseStream, Parser};
use syn::{Attribute, Expr, Ident, Item, Lit, LitStr, Meta, UseTree};

/// Folders with types that requests and responses may contain.
const FOLDERS: [&str; 8] =
    ["api", "dashboard", "docker", "doctor", "logic", "model", "network", "swarm"];

/// A struct, an enum or an alias.
pub(super) struct Definition {
    /// Its file, relative to `src`.
    pub(super) file: String,
    /// The item.
    pub(super) item: Item,
}

/// The parsed source.
#[derive(Default)]
pub(super) struct Source {
    definitions: BTreeMap<String, Vec<Definition>>,
    /// The path of each imported name, by file and name.
    imports: BTreeMap<(String, String), Vec<String>>,
}

impl Source {
    pub(super) fn read(src: &Path) -> Self {
        let mut source = Self::default();
        for (file, text) in FOLDERS.iter().flat_map(|folder| rust_files(src, folder)) {
            if text.contains("use serde::") {
                let items = syn::parse_file(&text).unwrap().items;
                items.into_iter().for_each(|item| source.add(&file, item));
            }
        }
        source
    }

    fn add(&mut self, file: &str, item: Item) {
        let name = match &item {
            Item::Struct(one) if derives_serde(&one.attrs) => &one.ident,
            Item::Enum(one) if derives_serde(&one.attrs) => &one.ident,
            Item::Type(one) => &one.ident,
            Item::Use(one) => return self.import(file, Vec::new(), &one.tree),
            Item::Macro(one) if one.mac.path.is_ident("string_id") => {
                return self.add(file, string_id.parse2(one.mac.tokens.clone()).unwrap());
            }
            _ => return,
        };
        let same_name = self.definitions.entry(name.to_string()).or_default();
        same_name.push(Definition { file: file.to_owned(), item });
    }

    fn import(&mut self, file: &str, mut path: Vec<String>, tree: &UseTree) {
        let (name, alias) = match tree {
            UseTree::Name(one) => (&one.ident, &one.ident),
            UseTree::Rename(one) => (&one.ident, &one.rename),
            UseTree::Path(one) => {
                path.push(one.ident.to_string());
                return self.import(file, path, &one.tree);
            }
            UseTree::Group(group) => {
                return group.items.iter().for_each(|tree| self.import(file, path.clone(), tree));
            }
            UseTree::Glob(_) => return,
        };
        path.push(name.to_string());
        self.imports.insert((file.to_owned(), alias.to_string()), path);
    }

    /// Resolves `path` as used in `file`. If several types have that name, prefers the one whose location best matches
    /// the import path, then the one closest to `file`.
    pub(super) fn find(&self, file: &str, path: &[String]) -> Option<(&str, &Definition)> {
        let imported = self.imports.get(&(file.to_owned(), path[0].clone()));
        let path = [imported.map_or(&path[..1], Vec::as_slice), &path[1..]].concat();
        let (name, modules) = path.split_last()?;
        let (name, candidates) = self.definitions.get_key_value(name)?;
        let score = |one: &Definition| {
            let parts = || one.file.trim_end_matches(".rs").split('/');
            let n_named = parts()
                .filter(|part| {
                    modules.iter().any(|name| name.trim_start_matches("muster_") == *part)
                })
                .count();
            let shared = parts().zip(file.trim_end_matches(".rs").split('/'));
            (n_named, shared.take_while(|(a, b)| a == b).count())
        };
        let best = candidates.iter().max_by_key(|one| score(one))?;
        let n_best = candidates.iter().filter(|one| score(one) == score(best)).count();
        assert_eq!(n_best, 1, "src/{file}: `{name}` is ambiguous; rename one of these types");
        Some((name, best))
    }
}

/// Returns the path relative to `src` and the text of each Rust file below a folder.
pub(super) fn rust_files(src: &Path, folder: &str) -> Vec<(String, String)> {
    let (mut paths, mut files) = (vec![src.join(folder)], Vec::new());
    while let Some(path) = paths.pop() {
        if path.is_dir() {
            paths.extend(fs::read_dir(&path).unwrap().map(|entry| entry.unwrap().path()));
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            let file = path.strip_prefix(src).unwrap().to_str().unwrap().to_owned();
            files.push((file, fs::read_to_string(&path).unwrap()));
        }
    }
    files
}

fn derives_serde(attributes: &[Attribute]) -> bool {
    let lists = attributes.iter().filter_map(|one| one.meta.require_list().ok());
    let mut derives = lists.filter(|list| list.path.is_ident("derive"));
    derives.any(|list| list.tokens.to_string().to_lowercase().contains("serialize"))
}

/// Reads the content of `string_id! { … }` as an alias of `String`.
fn string_id(input: ParseStream) -> syn::Result<Item> {
    let attributes = input.call(Attribute::parse_outer)?;
    let name: Ident = input.parse()?;
    let alias = syn::parse_str(&format!("type {name} = String;"))?;
    Ok(Item::Type(syn::ItemType { attrs: attributes, ..alias }))
}

/// The doc comment and the serde attributes of a type, variant or field.
pub(super) struct Annotations {
    /// The doc comment, worded for JSON.
    pub(super) doc: String,
    serde: BTreeMap<String, String>,
}

impl Annotations {
    pub(super) fn read(attributes: &[Attribute]) -> Self {
        const KNOWN: &str = "alias default deny_unknown_fields flatten into other rename rename_all skip \
                             skip_serializing_if tag transparent try_from untagged";
        let (mut lines, mut serde) = (Vec::new(), BTreeMap::new());
        for attribute in attributes {
            if let Meta::NameValue(pair) = &attribute.meta
                && pair.path.is_ident("doc")
                && let Expr::Lit(syn::ExprLit { lit: Lit::Str(line), .. }) = &pair.value
            {
                lines.push(line.value().trim().to_owned());
            } else if attribute.path().is_ident("serde") {
                let read = attribute.parse_nested_meta(|meta| {
                    let key = meta.path.require_ident()?.to_string();
                    let is_known = KNOWN.split(' ').any(|known| known == key);
                    assert!(is_known, "add `#[serde({key})]` to tests/docs/openapi");
                    let value = meta.value().and_then(|value| value.parse::<LitStr>());
                    serde.insert(key, value.map(|value| value.value()).unwrap_or_default());
                    Ok(())
                });
                read.unwrap();
            }
        }
        Self { doc: without_links(&lines.join(" ")).replace("`None`", "`null`"), serde }
    }

    pub(super) fn get(&self, key: &str) -> Option<&str> {
        self.serde.get(key).map(String::as_str)
    }

    pub(super) fn has(&self, key: &str) -> bool {
        self.serde.contains_key(key)
    }

    /// Returns the name in JSON of a field or variant of `parent`.
    pub(super) fn name(&self, ident: &Ident, parent: &Self) -> String {
        let name = ident.unraw().to_string();
        let words = name.char_indices().flat_map(|(n, letter)| {
            (n > 0 && letter.is_uppercase()).then_some('_').into_iter().chain(letter.to_lowercase())
        });
        match (self.get("rename"), parent.get("rename_all")) {
            (Some(renamed), _) => renamed.to_owned(),
            (None, None) => name,
            (None, Some("lowercase")) => name.to_lowercase(),
            (None, Some("snake_case")) => words.collect(),
            (None, Some("kebab-case")) => words.collect::<String>().replace('_', "-"),
            (None, Some(other)) => panic!("add `rename_all = \"{other}\"` to tests/docs/openapi"),
        }
    }
}

/// Replaces links in Markdown with their text.
pub(super) fn without_links(text: &str) -> String {
    let link = regex_lite::Regex::new(r"\[([^\]]+)\]\([^)]*\)|\[(`[^`]+`)\]").unwrap();
    link.replace_all(text, "$1$2").into_owned()
}
