//! Checks of copying files from and to containers.

use std::io::{self, Read};

use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};

use super::{
    Base, CheckFailure, FAILING, Outcome, SLEEP_FOREVER, ensure, failure, run_check, wait_exited,
};
use crate::{BoxStream, Engine, EngineError};
use muster_model::{PathKind, PathStat};

/// More than all buffers in between can hold.
const LARGE_SIZE: usize = 3 << 20;
const CHUNK_SIZE: usize = 32 * 1024;

pub(super) async fn run_all(engine: &impl Engine, base: &Base) -> Vec<Outcome> {
    vec![
        run_check("files come out as they were put in", round_trips(engine, base)).await,
        run_check("what is at a path is told", stats_paths(engine, base)).await,
        run_check("files of an ended container are there", copies_after_exit(engine, base)).await,
        run_check("a copy that cannot be is refused", is_refused(engine, base)).await,
        run_check("a copy that breaks off is none", handles_broken_stream(engine, base)).await,
    ]
}

/// An entry of an archive: name, type, permissions, owner, content or target.
type Item = (String, tar::EntryType, u32, (u64, u64), Vec<u8>);

fn item(name: &str, kind: tar::EntryType, mode: u32, content: &[u8]) -> Item {
    (name.to_owned(), kind, mode, (12, 34), content.to_vec())
}

/// Returns a folder with some entries.
fn sample_entries() -> Vec<Item> {
    // All byte values, including unusual sequences.
    let large: Vec<u8> = (0..LARGE_SIZE).map(|at| (at ^ (at >> 9)) as u8).collect();
    vec![
        item("put", tar::EntryType::Directory, 0o750, b""),
        item("put/deep", tar::EntryType::Directory, 0o755, b""),
        item("put/deep/empty", tar::EntryType::Regular, 0o600, b""),
        item("put/link", tar::EntryType::Symlink, 0o777, b"much"),
        item("put/much", tar::EntryType::Regular, 0o640, &large),
    ]
}

fn pack(items: &[Item]) -> Result<Vec<u8>, CheckFailure> {
    let mut archive = tar::Builder::new(Vec::new());
    for (name, kind, mode, (user, group), content) in items {
        let mut header = tar::Header::new_gnu();
        header.set_entry_type(*kind);
        header.set_mode(*mode);
        header.set_uid(*user);
        header.set_gid(*group);
        header.set_size(0);
        let target = String::from_utf8_lossy(content);
        match kind {
            tar::EntryType::Symlink => archive.append_link(&mut header, name, &*target),
            _ => {
                header.set_size(content.len() as u64);
                archive.append_data(&mut header, name, content.as_slice())
            }
        }
        .map_err(failure)?;
    }
    archive.into_inner().map_err(failure)
}

fn unpack(tar: &[u8]) -> Result<Vec<Item>, CheckFailure> {
    let mut archive = tar::Archive::new(tar);
    let mut items = Vec::new();
    for entry in archive.entries().map_err(failure)? {
        let mut entry = entry.map_err(failure)?;
        let name = entry.path().map_err(failure)?.to_string_lossy().into_owned();
        let header = entry.header().clone();
        let mut content = Vec::new();
        entry.read_to_end(&mut content).map_err(failure)?;
        if let Some(target) = entry.link_name_bytes() {
            content = target.into_owned();
        }
        let owner = (header.uid().map_err(failure)?, header.gid().map_err(failure)?);
        let mode = header.mode().map_err(failure)?;
        // An archive may specify the root folder explicitly.
        let name = name.trim_end_matches('/');
        let name = name.strip_prefix("./").unwrap_or(name).to_owned();
        items.push((name, header.entry_type(), mode & 0o7777, owner, content));
    }
    items.sort_by(|a, b| a.0.cmp(&b.0));
    Ok(items)
}

fn chunk_stream(tar: &[u8]) -> BoxStream<io::Result<Bytes>> {
    let pieces = tar.chunks(CHUNK_SIZE).map(|piece| Ok(Bytes::copy_from_slice(piece)));
    Box::pin(stream::iter(pieces.collect::<Vec<_>>()))
}

async fn read(engine: &impl Engine, id: &str, path: &str) -> Result<Vec<Item>, CheckFailure> {
    let chunks: Vec<Bytes> = engine.read_path(id, path).try_collect().await?;
    unpack(&chunks.concat())
}

fn compare(actual: &[Item], expected: &[Item]) -> Result<(), CheckFailure> {
    let short = |items: &[Item]| -> Vec<String> {
        let show = |(name, kind, mode, owner, content): &Item| {
            format!("{name} {kind:?} {mode:o} {owner:?} {} bytes", content.len())
        };
        items.iter().map(show).collect()
    };
    ensure(actual == expected, || format!("{:?}, not {:?}", short(actual), short(expected)))
}

async fn round_trips(engine: &impl Engine, base: &Base) -> Result<(), CheckFailure> {
    let id = engine.run(&base.container("copies", &SLEEP_FOREVER)).await?;
    let entries = sample_entries();
    engine.write_folder(&id, "/tmp", chunk_stream(&pack(&entries)?)).await?;
    compare(&read(engine, &id, "/tmp/put").await?, &entries)?;
    let content: Vec<Item> = entries
        .iter()
        .map(|(name, kind, mode, owner, content)| {
            let name = name.strip_prefix("put/").unwrap_or(".").to_owned();
            (name, *kind, *mode, *owner, content.clone())
        })
        .collect();
    compare(&read(engine, &id, "/tmp/put/.").await?, &content)?;
    // The link itself.
    let link = item("link", tar::EntryType::Symlink, 0o777, b"much");
    compare(&read(engine, &id, "/tmp/put/link").await?, &[link])?;
    // Replaces existing files.
    let again = item("put/deep/empty", tar::EntryType::Regular, 0o644, b"more");
    engine.write_folder(&id, "/tmp", chunk_stream(&pack(std::slice::from_ref(&again))?)).await?;
    let mut changed = entries;
    changed[2] = again;
    compare(&read(engine, &id, "/tmp/put").await?, &changed)?;
    Ok(engine.remove(&id).await?)
}

async fn stats_paths(engine: &impl Engine, base: &Base) -> Result<(), CheckFailure> {
    let id = engine.run(&base.container("told", &SLEEP_FOREVER)).await?;
    engine.write_folder(&id, "/tmp", chunk_stream(&pack(&sample_entries())?)).await?;
    let stat = |kind, mode, size, target: Option<&str>| {
        Some(PathStat { kind, size, mode, target: target.map(str::to_owned) })
    };
    for (path, expected) in [
        ("/tmp/put/much", stat(PathKind::File, 0o640, LARGE_SIZE as u64, None)),
        ("/tmp/put/nothing", None),
        ("/nothing/at/all", None),
    ] {
        let found = engine.path_stat(&id, path).await?;
        ensure(found == expected, || format!("`{path}`: {found:?}"))?;
    }
    for (path, kind, mode, target) in [
        ("/", PathKind::Folder, None, None),
        ("/tmp", PathKind::Folder, Some(0o1777), None),
        ("/tmp/put", PathKind::Folder, Some(0o750), None),
        ("/tmp/put/link", PathKind::Link, None, Some("/tmp/put/much")),
    ] {
        let found = engine.path_stat(&id, path).await?;
        let is_expected = found.as_ref().is_some_and(|found| {
            let has_mode = mode.is_none_or(|mode| mode == found.mode);
            found.kind == kind && has_mode && found.target.as_deref() == target
        });
        ensure(is_expected, || format!("`{path}`: {found:?}"))?;
    }
    engine.remove(&id).await?;
    let gone = engine.path_stat(&id, "/tmp").await?;
    ensure(gone.is_none(), || format!("{gone:?}"))
}

async fn copies_after_exit(engine: &impl Engine, base: &Base) -> Result<(), CheckFailure> {
    let id = engine.run(&base.container("ended", &FAILING)).await?;
    wait_exited(engine, &id).await?;
    engine.write_folder(&id, "/tmp", chunk_stream(&pack(&sample_entries())?)).await?;
    compare(&read(engine, &id, "/tmp/put").await?, &sample_entries())?;
    Ok(engine.remove(&id).await?)
}

async fn is_refused(engine: &impl Engine, base: &Base) -> Result<(), CheckFailure> {
    let id = engine.run(&base.container("refuses", &SLEEP_FOREVER)).await?;
    engine.write_folder(&id, "/tmp", chunk_stream(&pack(&sample_entries())?)).await?;
    let missing = engine.read_path(&id, "/tmp/nothing").next().await;
    let is_missing =
        |error: &EngineError| matches!(error, EngineError::Refused { status: 404, .. });
    ensure(matches!(&missing, Some(Err(error)) if is_missing(error)), || format!("{missing:?}"))?;
    let entry = [item("thing", tar::EntryType::Regular, 0o644, b"text")];
    let nowhere = engine.write_folder(&id, "/tmp/nothing", chunk_stream(&pack(&entry)?)).await;
    ensure(matches!(&nowhere, Err(error) if is_missing(error)), || format!("{nowhere:?}"))?;
    for (name, kind) in
        [("put/deep", tar::EntryType::Regular), ("put/much", tar::EntryType::Directory)]
    {
        let other = pack(&[item(name, kind, 0o755, b"")])?;
        let refusal = engine.write_folder(&id, "/tmp", chunk_stream(&other)).await;
        let is_refused = matches!(refusal, Err(EngineError::Refused { .. }));
        ensure(is_refused, || format!("`{name}`: {refusal:?}"))?;
    }
    compare(&read(engine, &id, "/tmp/put").await?, &sample_entries())?;
    Ok(engine.remove(&id).await?)
}

async fn handles_broken_stream(engine: &impl Engine, base: &Base) -> Result<(), CheckFailure> {
    let id = engine.run(&base.container("breaks", &SLEEP_FOREVER)).await?;
    let packed = pack(&sample_entries())?;
    let half = chunk_stream(&packed[..packed.len() / 2]);
    let gone = stream::iter([Err(io::Error::other("the sender has disconnected"))]);
    let broken = engine.write_folder(&id, "/tmp", Box::pin(half.chain(gone))).await;
    ensure(broken.is_err(), || "it passed for the whole".to_owned())?;
    // The engine keeps working.
    engine.write_folder(&id, "/tmp", chunk_stream(&packed)).await?;
    compare(&read(engine, &id, "/tmp/put").await?, &sample_entries())?;
    Ok(engine.remove(&id).await?)
}
