//! Pages, their headings, links and code blocks, and the check that every link has a target.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Component, Path, PathBuf};

/// Folders without pages of ours.
const SKIPPED: [&str; 5] = [".git", ".lab", "target", "cases", "corpus"];

/// A Markdown file.
pub(crate) struct Page {
    /// Relative to the repository.
    pub(crate) path: PathBuf,
    pub(crate) blocks: Vec<Block>,
    /// Lines outside code blocks, with their numbers.
    pub(crate) prose: Vec<(usize, String)>,
}

/// A fenced code block.
pub(crate) struct Block {
    /// The word behind the fence, such as `yaml`.
    pub(crate) language: String,
    /// Number of its first line.
    pub(crate) line: usize,
    pub(crate) text: String,
}

pub(crate) fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

/// Returns all pages of the repository.
pub(crate) fn pages() -> Vec<Page> {
    let mut found = Vec::new();
    find(root(), &mut found);
    found.sort();
    assert!(found.len() >= 20, "the pages are gone");
    found.into_iter().map(|path| Page::read(&path)).collect()
}

fn find(folder: &Path, found: &mut Vec<PathBuf>) {
    for entry in fs::read_dir(folder).unwrap().flatten() {
        let (path, name) = (entry.path(), entry.file_name());
        if entry.file_type().unwrap().is_dir() {
            if !SKIPPED.iter().any(|skipped| name == *skipped) {
                find(&path, found);
            }
        } else if path.extension().is_some_and(|extension| extension == "md") {
            found.push(path.strip_prefix(root()).unwrap().to_owned());
        }
    }
}

impl Page {
    fn read(path: &Path) -> Self {
        let text = fs::read_to_string(root().join(path)).unwrap();
        let mut page = Self { path: path.to_owned(), blocks: Vec::new(), prose: Vec::new() };
        let mut open: Option<Block> = None;
        for (n, line) in (1..).zip(text.lines()) {
            let fence = line.trim_start().strip_prefix("```");
            match (&mut open, fence) {
                (None, None) => page.prose.push((n, line.to_owned())),
                (None, Some(language)) => {
                    let language = language.trim().to_owned();
                    open = Some(Block { language, line: n + 1, text: String::new() });
                }
                (Some(block), None) => block.text.extend([line, "\n"]),
                (Some(_), Some(_)) => page.blocks.extend(open.take()),
            }
        }
        assert!(open.is_none(), "{}: a code block is not closed", path.display());
        page
    }

    /// Returns the anchors of all headings, as GitHub makes them.
    fn anchors(&self) -> BTreeSet<String> {
        let mut seen: BTreeMap<String, u32> = BTreeMap::new();
        let headings = self.prose.iter().filter(|(_, line)| line.starts_with('#'));
        let mut anchor = |(_, line): &(usize, String)| {
            let anchor = anchor(line.trim_start_matches('#'));
            let count = seen.entry(anchor.clone()).or_default();
            *count += 1;
            if *count == 1 { anchor } else { format!("{anchor}-{}", *count - 1) }
        };
        headings.map(&mut anchor).collect()
    }

    /// Returns the targets of all links, with their lines.
    fn links(&self) -> impl Iterator<Item = (usize, String)> {
        self.prose.iter().flat_map(|(n, line)| {
            let line = without_code(line);
            let after: Vec<String> = line.split("](").skip(1).map(str::to_owned).collect();
            after.into_iter().filter_map(|rest| Some((*n, rest.split_once(')')?.0.to_owned())))
        })
    }
}

fn anchor(heading: &str) -> String {
    let heading = heading.trim().to_lowercase();
    let kept = heading.chars().filter(|c| c.is_alphanumeric() || "-_ ".contains(*c));
    kept.map(|c| if c == ' ' { '-' } else { c }).collect()
}

/// Empties `code` in a line: brackets in it make no link.
fn without_code(line: &str) -> String {
    line.split('`').step_by(2).collect::<Vec<_>>().join("`")
}

/// Resolves `..` without looking at the disk.
fn join_normalized(folder: &Path, target: &str) -> PathBuf {
    let mut path = PathBuf::new();
    for part in folder.join(target).components() {
        match part {
            Component::ParentDir => assert!(path.pop(), "`{target}` leaves the repository"),
            Component::CurDir => {}
            other => path.push(other),
        }
    }
    path
}

#[test]
fn every_relative_link_resolves() {
    let pages = pages();
    let anchors: BTreeMap<&Path, _> =
        pages.iter().map(|page| (page.path.as_path(), page.anchors())).collect();
    let mut wrong = Vec::new();
    let mut n_links = 0;
    for page in &pages {
        for (line, link) in page.links().filter(|(_, link)| !link.contains("://")) {
            n_links += 1;
            let (file, anchor) = link.split_once('#').unwrap_or((&link, ""));
            let target = match file {
                "" => page.path.clone(),
                file => join_normalized(page.path.parent().unwrap(), file),
            };
            let leads = match anchors.get(target.as_path()) {
                Some(known) => anchor.is_empty() || known.contains(anchor),
                None => anchor.is_empty() && root().join(&target).exists(),
            };
            if !leads {
                wrong.push(format!("{}:{line}: {link}", page.path.display()));
            }
        }
    }
    assert!(n_links >= 20, "the links were not read");
    assert!(wrong.is_empty(), "dead links:\n{}", wrong.join("\n"));
}

#[test]
fn table_of_contents_lists_every_page() {
    let pages = pages();
    let contents = Path::new("docs/README.md");
    let contents = pages.iter().find(|page| page.path == contents).unwrap();
    let listed: BTreeSet<PathBuf> =
        contents.links().map(|(_, link)| join_normalized(Path::new("docs"), &link)).collect();
    let pages = pages.iter().map(|page| &page.path).filter(|path| path.starts_with("docs"));
    let missing: Vec<_> = pages
        .filter(|path| **path != contents.path && !listed.contains(*path))
        .map(|path| path.display().to_string())
        .collect();
    assert!(missing.is_empty(), "not in docs/README.md:\n{}", missing.join("\n"));
}

#[test]
fn mentioned_files_and_make_targets_exist() {
    let makefile = fs::read_to_string(root().join("Makefile")).unwrap();
    let targets: BTreeSet<&str> =
        makefile.lines().filter_map(|line| line.split_once(':').map(|(name, _)| name)).collect();
    let mut wrong = Vec::new();
    for page in pages() {
        for (line, text) in &page.prose {
            for code in text.split('`').skip(1).step_by(2) {
                let mut words = code.split([' ', '*', '$']);
                let word = words.next().unwrap();
                let is_known = match word {
                    "make" => words.next().is_none_or(|target| targets.contains(target)),
                    path if path.starts_with("src/") || path.starts_with("tests/") => {
                        root().join(path).exists()
                    }
                    _ => true,
                };
                if !is_known {
                    wrong.push(format!("{}:{line}: `{code}`", page.path.display()));
                }
            }
        }
    }
    assert!(wrong.is_empty(), "these do not exist:\n{}", wrong.join("\n"));
}

#[test]
fn anchors_match_github() {
    assert_eq!(anchor(" `x-autoscale`: how many, and why?"), "x-autoscale-how-many-and-why");
    assert_eq!(anchor(" muster up"), "muster-up");
    assert_eq!(without_code("a `b](c)` d"), "a ` d");
}
