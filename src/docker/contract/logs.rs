//! Container logs: lines, timestamps and the `since` option.

use futures_util::TryStreamExt;
use jiff::Timestamp;

use super::{Base, CheckFailure, FAILING, Outcome, Programs, ensure, run_check, wait_exited};
use crate::{Engine, LogChunk, LogOptions};

/// Shell command that prints a line which Docker stores in three parts.
const PRINT_LONG_LINE: [&str; 3] = ["sh", "-c", "printf '%040000d\\n' 0"];
const LONG_LINE_LEN: usize = 40_000;

pub(super) async fn run_all(engine: &impl Engine, base: &Base) -> Vec<Outcome> {
    let mut all = vec![run_check("a log has times", has_timestamps(engine, base)).await];
    match base.programs {
        Programs::Real => {
            let check = long_line(engine, base, false);
            all.push(run_check("a long line has no times in it", check).await);
            let check = long_line(engine, base, true);
            all.push(run_check("nor has one of a terminal", check).await);
        }
        Programs::Scripted => {}
    }
    all
}

async fn has_timestamps(engine: &impl Engine, base: &Base) -> Result<(), CheckFailure> {
    let id = engine.run(&base.container("timed", &FAILING)).await?;
    wait_exited(engine, &id).await?;
    let all = chunks(engine, &id, None).await?;
    let mut texts: Vec<_> = all.iter().map(|chunk| (chunk.stderr, &chunk.bytes[..])).collect();
    texts.sort();
    let expected: [(bool, &[u8]); 2] = [(false, b"out\n"), (true, b"err\n")];
    ensure(texts == expected, || format!("wrote {texts:?}"))?;
    let times = all.iter().map(|chunk| chunk.time.parse::<Timestamp>());
    let seconds: Result<Vec<u64>, _> = times.map(|time| Ok(time?.as_second() as u64)).collect();
    let mut seconds = seconds.map_err(|error: jiff::Error| CheckFailure(error.to_string()))?;
    seconds.sort_unstable();
    // Readers resume a log from the second of its last line.
    let again = chunks(engine, &id, Some(seconds[0])).await?;
    ensure(again == all, || format!("from second {}: {again:?}", seconds[0]))?;
    let later = chunks(engine, &id, Some(seconds[1] + 1)).await?;
    ensure(later.is_empty(), || format!("after second {}: {later:?}", seconds[1]))?;
    Ok(engine.remove(&id).await?)
}

async fn long_line(engine: &impl Engine, base: &Base, tty: bool) -> Result<(), CheckFailure> {
    let mut request = base.container(if tty { "long-tty" } else { "long" }, &PRINT_LONG_LINE);
    request.spec.tty = tty;
    let id = engine.run(&request).await?;
    wait_exited(engine, &id).await?;
    let line: Vec<u8> =
        chunks(engine, &id, None).await?.into_iter().flat_map(|chunk| chunk.bytes).collect();
    let zeros = line.iter().take_while(|byte| **byte == b'0').count();
    let end = String::from_utf8_lossy(&line[zeros..]).into_owned();
    ensure(zeros == LONG_LINE_LEN && end.trim_end().is_empty(), || {
        format!("{zeros} zeros, then {end:?}")
    })?;
    Ok(engine.remove(&id).await?)
}

async fn chunks(
    engine: &impl Engine,
    id: &str,
    since: Option<u64>,
) -> Result<Vec<LogChunk>, CheckFailure> {
    let options = LogOptions { timestamps: true, since, ..LogOptions::default() };
    Ok(engine.logs(id, options).try_collect::<Vec<_>>().await?)
}
