//! Decides what to copy where, with the rules of `docker cp`. Pure.

use crate::FileError;
use muster_api::PATH_MAX;
use muster_model::clean_path;
use muster_os::path::{is_absolute, with_slashes};

/// Direction of a copy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Direction {
    /// From a container.
    Download {
        /// The service.
        service: String,
        /// The path in its container.
        from: CopyPath,
        /// The local destination.
        to: LocalEnd,
    },
    /// To a container.
    Upload {
        /// The local source.
        from: LocalEnd,
        /// The service.
        service: String,
        /// The path in its containers.
        to: CopyPath,
    },
}

/// The local path or stream.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LocalEnd {
    /// A file or folder.
    Path(CopyPath),
    /// A tar stream on standard input or output.
    Stream,
}

/// A path, and what its notation implies.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CopyPath {
    /// Absolute path without `.`, `..` and empty names.
    pub path: String,
    /// Whether it ends in `/` or `/.`, and so must be a folder.
    pub must_be_folder: bool,
    /// Whether it ends in `/.` or is the root, and so refers to the content of the folder.
    pub is_content: bool,
}

/// What exists at the target, after following links.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Target {
    /// Nothing.
    Missing,
    /// A folder.
    Folder,
    /// A file, or anything else.
    Other,
}

/// Destination of a copy.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Destination {
    /// The content goes into the existing folder.
    Content,
    /// It goes into the existing folder under its own name.
    Child,
    /// It gets the name of the target.
    Exact,
}

enum Endpoint {
    Container(String, CopyPath),
    Local(LocalEnd),
}

impl Direction {
    /// Parses both arguments. Local paths are relative to `folder`.
    ///
    /// # Errors
    ///
    /// Unless exactly one of them is in a service.
    pub fn parse(from: &str, to: &str, folder: &str) -> Result<Self, FileError> {
        match (Endpoint::parse(from, folder)?, Endpoint::parse(to, folder)?) {
            (Endpoint::Container(service, from), Endpoint::Local(to)) => {
                Ok(Self::Download { service, from, to })
            }
            (Endpoint::Local(from), Endpoint::Container(service, to)) => {
                Ok(Self::Upload { from, service, to })
            }
            (Endpoint::Container(..), Endpoint::Container(..)) => {
                let message = format!("both `{from}` and `{to}` are in services");
                let hint =
                    format!("use two steps: `muster cp {from} - | muster cp - SERVICE:FOLDER`");
                Err(FileError::user(message).hint(hint))
            }
            (Endpoint::Local(_), Endpoint::Local(_)) => {
                let message = format!("neither `{from}` nor `{to}` is in a service");
                Err(FileError::user(message).hint("use `SERVICE:PATH` for a path in a service"))
            }
        }
    }
}

impl Endpoint {
    fn parse(text: &str, folder: &str) -> Result<Self, FileError> {
        if text == "-" {
            return Ok(Self::Local(LocalEnd::Stream));
        }
        match text.split_once(':') {
            // `/a:b`, `./a:b` and `a/b:c` are paths, because no service has such a name. So is `C:\a` on Windows.
            Some((name, path))
                if !name.is_empty()
                    && !name.starts_with('.')
                    && !name.contains('/')
                    && !is_absolute(text) =>
            {
                if path.is_empty() {
                    let message = format!("`{text}` has no path in service `{name}`");
                    return Err(
                        FileError::user(message).hint(format!("use `{name}:/` for all files"))
                    );
                }
                // Like in Docker, paths in a container are relative to the root.
                Ok(Self::Container(name.to_owned(), CopyPath::new(path, "/")?))
            }
            Some(_) | None => {
                Ok(Self::Local(LocalEnd::Path(CopyPath::new(&with_slashes(text), folder)?)))
            }
        }
    }
}

impl CopyPath {
    /// Parses a path. Relative ones start at `folder`.
    ///
    /// # Errors
    ///
    /// If the path is invalid.
    pub fn new(text: &str, folder: &str) -> Result<Self, FileError> {
        if text.is_empty() {
            return Err(FileError::user("a path is empty").hint("use `.` for this folder"));
        }
        if text.len() > PATH_MAX || text.contains('\0') {
            let message = format!("a path can have at most {PATH_MAX} bytes, and no NUL bytes");
            return Err(FileError::user(message));
        }
        let path = if is_absolute(text) {
            clean_path(text)
        } else {
            clean_path(&format!("{folder}/{text}"))
        };
        let is_content = path == "/" || text == "." || text.ends_with("/.");
        let must_be_folder =
            is_content || text.ends_with('/') || text == ".." || text.ends_with("/..");
        Ok(Self { path, must_be_folder, is_content })
    }

    /// Returns the parent folder and the name. The name of the root is empty.
    pub fn split(&self) -> (&str, &str) {
        split(&self.path)
    }
}

/// Returns the parent folder and the name of a normalised path. The name of the root is empty.
pub fn split(path: &str) -> (&str, &str) {
    match path.rsplit_once('/') {
        Some(("", name)) => ("/", name),
        Some(parts) => parts,
        None => ("/", path),
    }
}

/// Determines the destination from the source and what exists at the target.
///
/// # Errors
///
/// If the source cannot be copied there.
pub fn destination(
    (source, is_folder): (&CopyPath, bool),
    (spot, target): (&CopyPath, Target),
) -> Result<Destination, FileError> {
    let (from, to) = (&source.path, &spot.path);
    if source.must_be_folder && !is_folder {
        return Err(FileError::user(format!("`{from}` is not a folder"))
            .hint("remove the trailing `/` to copy it"));
    }
    match (target, is_folder) {
        (Target::Folder, true) if source.is_content => Ok(Destination::Content),
        (Target::Folder, _) => Ok(Destination::Child),
        (Target::Other, true) => {
            let message = format!("cannot copy folder `{from}` to `{to}`, which is not a folder");
            Err(FileError::user(message).hint("choose a folder or a new name"))
        }
        (Target::Other, false) if spot.must_be_folder => {
            Err(FileError::user(format!("`{to}` is not a folder"))
                .hint("remove the trailing `/` to overwrite it"))
        }
        (Target::Missing, false) if spot.must_be_folder => {
            Err(FileError::user(format!("folder `{to}` does not exist"))
                .hint("create the folder, or remove the `/` to use this name for the file"))
        }
        (Target::Missing, _) | (Target::Other, false) => Ok(Destination::Exact),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn copy_path(text: &str) -> CopyPath {
        CopyPath::new(text, "/home/anna").unwrap()
    }

    #[track_caller]
    fn check_direction(from: &str, to: &str, expected: &str) {
        let show = |spot: &CopyPath| {
            let slash = if spot.must_be_folder { "/" } else { "" };
            format!("{}{slash}{}", spot.path, if spot.is_content { "*" } else { "" })
        };
        let describe_local = |describe_local: &LocalEnd| match describe_local {
            LocalEnd::Path(spot) => show(spot),
            LocalEnd::Stream => "stream".to_owned(),
        };
        let direction = match Direction::parse(from, to, "/home/anna") {
            Ok(Direction::Download { service, from, to }) => {
                format!("out of {service} {} to {}", show(&from), describe_local(&to))
            }
            Ok(Direction::Upload { from, service, to }) => {
                format!("{} into {service} {}", describe_local(&from), show(&to))
            }
            Err(error) => {
                assert!(error.hint.is_some(), "{error}");
                error.to_string()
            }
        };
        assert_eq!(direction, expected);
    }

    #[test]
    fn one_side_must_be_a_service() {
        check_direction("web:/etc/hosts", "hosts", "out of web /etc/hosts to /home/anna/hosts");
        check_direction("web:etc/../srv/", "/tmp/./x", "out of web /srv/ to /tmp/x");
        check_direction("hosts", "web:/etc/", "/home/anna/hosts into web /etc/");
        check_direction(".", "web-run:/app/.", "/home/anna/* into web-run /app/*");
        check_direction("..", "web:/", "/home/ into web //*");
        check_direction("web:/", "-", "out of web //* to stream");
        check_direction("-", "web:/tmp", "stream into web /tmp");
    }

    #[test]
    fn local_path_with_a_colon_is_detected_by_its_prefix() {
        check_direction("./a:b", "web:/c", "/home/anna/a:b into web /c");
        check_direction("/srv/a:b", "web:/c", "/srv/a:b into web /c");
        check_direction("srv/a:b", "web:/c", "/home/anna/srv/a:b into web /c");
        check_direction("web:/a:b", ".", "out of web /a:b to /home/anna/*");
    }

    #[test]
    fn invalid_arguments_are_reported() {
        check_direction("a", "b", "neither `a` nor `b` is in a service");
        check_direction("-", "-", "neither `-` nor `-` is in a service");
        check_direction("a:/x", "b:/y", "both `a:/x` and `b:/y` are in services");
        check_direction("web:", "x", "`web:` has no path in service `web`");
        check_direction("", "web:/x", "a path is empty");
    }

    #[track_caller]
    fn check(source: &str, is_folder: bool, to: &str, target: Target, expected: &str) {
        let found = match destination((&copy_path(source), is_folder), (&copy_path(to), target)) {
            Ok(landing) => format!("{landing:?}"),
            Err(error) => error.to_string(),
        };
        assert_eq!(found, expected, "{source} to {to}");
    }

    #[test]
    fn file_destination_matches_docker() {
        check("/f", false, "/d", Target::Missing, "Exact");
        check("/f", false, "/d/", Target::Missing, "folder `/d` does not exist");
        check("/f", false, "/d", Target::Other, "Exact");
        check("/f", false, "/d/", Target::Other, "`/d` is not a folder");
        check("/f", false, "/d", Target::Folder, "Child");
        check("/f", false, "/d/", Target::Folder, "Child");
        check("/f", false, "/d/.", Target::Folder, "Child");
        check("/f/", false, "/d", Target::Folder, "`/f` is not a folder");
        check("/f/.", false, "/d", Target::Missing, "`/f` is not a folder");
    }

    #[test]
    fn folder_destination_matches_docker() {
        let onto = "cannot copy folder `/s` to `/d`, which is not a folder";
        for source in ["/s", "/s/"] {
            check(source, true, "/d", Target::Missing, "Exact");
            check(source, true, "/d/", Target::Missing, "Exact");
            check(source, true, "/d", Target::Folder, "Child");
            check(source, true, "/d", Target::Other, onto);
        }
        check("/s/.", true, "/d", Target::Missing, "Exact");
        check("/s/.", true, "/d", Target::Folder, "Content");
        check("/s/.", true, "/d", Target::Other, onto);
        check("/", true, "/d", Target::Folder, "Content");
    }

    #[test]
    fn path_splits_into_parent_and_name() {
        assert_eq!(copy_path("/a/b").split(), ("/a", "b"));
        assert_eq!(copy_path("/a").split(), ("/", "a"));
        assert_eq!(copy_path("/").split(), ("/", ""));
    }
}
