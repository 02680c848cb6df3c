//! Resolves the Git repository of a build context to a commit. The image's tag then changes with the repository, and
//! all hosts build the same commit.

use std::process::Stdio;

use tokio::process::Command;

use crate::errors::CliError;

/// Returns the address with a commit id instead of the branch or tag.
///
/// # Errors
///
/// If the repository cannot be read or has no such branch or tag.
pub(super) async fn pin_to_commit(address: &str) -> Result<String, CliError> {
    let (url, fragment) = address.split_once('#').unwrap_or((address, ""));
    let (name, folder) = fragment.split_once(':').unwrap_or((fragment, ""));
    let url = match url.strip_prefix("github.com/") {
        Some(rest) => format!("https://github.com/{rest}"),
        None => url.to_owned(),
    };
    let commit = match name {
        id if is_commit(id) => id.to_owned(),
        name => look_up(&url, if name.is_empty() { "HEAD" } else { name }).await?,
    };
    let folder = if folder.is_empty() { String::new() } else { format!(":{folder}") };
    Ok(format!("{url}#{commit}{folder}"))
}

fn is_commit(name: &str) -> bool {
    name.len() == 40 && name.bytes().all(|byte| byte.is_ascii_hexdigit())
}

async fn look_up(url: &str, name: &str) -> Result<String, CliError> {
    let output = Command::new("git")
        .args(["ls-remote", "--", url, name])
        .arg(format!("{name}^{{}}"))
        .stdin(Stdio::null())
        .output()
        .await
        .map_err(|error| {
            CliError::user(format!("cannot run `git` to read `{url}`: {error}")).hint("install Git")
        })?;
    if !output.status.success() {
        let reason = String::from_utf8_lossy(&output.stderr);
        let reason = reason.lines().last().unwrap_or_default();
        let message = format!("cannot read the Git repository `{url}`: {reason}");
        return Err(CliError::user(message).hint("check its address and your access"));
    }
    find_commit(&String::from_utf8_lossy(&output.stdout), name).ok_or_else(|| {
        CliError::user(format!("the Git repository `{url}` has no branch or tag `{name}`"))
    })
}

/// Finds the commit in the output of `git ls-remote`. An annotated tag is an object of its own; the line with `^{}` has
/// its commit.
fn find_commit(listed: &str, name: &str) -> Option<String> {
    let find = |wanted: String| {
        let mut lines = listed.lines().filter_map(|line| line.split_once('\t'));
        lines.find(|(_, reference)| *reference == wanted).map(|(id, _)| id.to_owned())
    };
    let names = [
        format!("refs/heads/{name}"),
        format!("refs/tags/{name}^{{}}"),
        format!("refs/tags/{name}"),
        name.to_owned(),
    ];
    names.into_iter().find_map(find)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn branch_wins_over_tag_and_tag_resolves_to_its_commit() {
        let listed = "1\tHEAD\n2\trefs/heads/main\n3\trefs/tags/v1\n4\trefs/tags/v1^{}\n\
                      5\trefs/heads/x/main\n6\trefs/tags/main\n";
        for (name, id) in [("HEAD", "1"), ("main", "2"), ("v1", "4"), ("refs/heads/main", "2")] {
            assert_eq!(find_commit(listed, name).as_deref(), Some(id), "{name}");
        }
        assert_eq!(find_commit(listed, "v2"), None);
    }

    #[tokio::test]
    async fn commit_id_needs_no_lookup() {
        let commit = "0123456789abcdef0123456789abcdef01234567";
        let address = format!("github.com/example/shop#{commit}:api");
        let expected = format!("https://github.com/example/shop#{commit}:api");
        assert_eq!(pin_to_commit(&address).await, Ok(expected));
    }
}
