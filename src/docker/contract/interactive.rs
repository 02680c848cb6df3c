//! Checks of interactive programs.

use futures_util::StreamExt;
use tokio::io::AsyncWriteExt;
use tokio::time::timeout;

use super::{
    Base, CheckFailure, ECHO_INPUT, EXIT_ON_SIGHUP, FAILING, MISSING_PROGRAM, Outcome,
    PRINT_TTY_SIZE, SLEEP_FOREVER, WAIT_TIMEOUT, ensure, failure, run_check, to_args, wait_running,
};
use crate::{BoxStream, Console, Engine, EngineError, ExecOutput, Program};
use muster_model::{Hook, TerminalSize};

/// More than all pipes in between can buffer.
const LARGE_SIZE: usize = 3 << 20;

pub(super) async fn run_all(engine: &impl Engine, base: &Base) -> Vec<Outcome> {
    vec![
        run_check("a command's outputs are told apart", separates_streams(engine, base)).await,
        run_check("a command gets its input to the end", forwards_input(engine, base)).await,
        run_check("a command that is not there is told of", reports_missing_program(engine, base))
            .await,
        run_check("a terminal has the size it is given", sets_terminal_size(engine, base)).await,
        run_check("an attended container loses nothing", loses_no_data(engine, base)).await,
        run_check("a container is told that its terminal hung up", hangs_up(engine, base)).await,
    ]
}

#[derive(Debug, Default, PartialEq)]
struct CapturedOutput {
    stdout: Vec<u8>,
    stderr: Vec<u8>,
    code: Option<i64>,
}

/// Reads its output until it exits.
async fn read_output(
    mut output: BoxStream<Result<ExecOutput, EngineError>>,
) -> Result<CapturedOutput, CheckFailure> {
    let mut captured = CapturedOutput::default();
    while let Some(chunk) = next(&mut output).await? {
        match chunk {
            ExecOutput::Output(bytes) => captured.stdout.extend_from_slice(&bytes),
            ExecOutput::Errors(bytes) => captured.stderr.extend_from_slice(&bytes),
            ExecOutput::Ended(code) => captured.code = Some(code),
        }
    }
    Ok(captured)
}

async fn next(
    output: &mut BoxStream<Result<ExecOutput, EngineError>>,
) -> Result<Option<ExecOutput>, CheckFailure> {
    let item = timeout(WAIT_TIMEOUT, output.next()).await;
    Ok(item.map_err(|_| CheckFailure("it says nothing more".to_owned()))?.transpose()?)
}

/// Sends the input, followed by its end.
async fn send_input(
    mut input: impl tokio::io::AsyncWrite + Unpin,
    bytes: &[u8],
) -> Result<(), CheckFailure> {
    input.write_all(bytes).await.map_err(failure)?;
    input.shutdown().await.map_err(failure)
}

fn program(command: &[&str], terminal: Option<TerminalSize>) -> Program {
    Program { hook: Hook { command: to_args(command), ..Hook::default() }, terminal }
}

async fn separates_streams(engine: &impl Engine, base: &Base) -> Result<(), CheckFailure> {
    let id = engine.run(&base.container("apart", &SLEEP_FOREVER)).await?;
    let Console { output, input: _input, .. } = engine.open(&id, &program(&FAILING, None)).await?;
    let captured = read_output(output).await?;
    let (output, stderr) = (b"out\n".to_vec(), b"err\n".to_vec());
    let expected = CapturedOutput { stdout: output, stderr, code: Some(3) };
    ensure(captured == expected, || format!("{captured:?}"))?;
    engine.launch(&id, &program(&["true"], None).hook).await?;
    engine.remove(&id).await?;
    let refusals = [
        engine.open(&id, &program(&["cat"], None)).await.map(drop),
        engine.launch(&id, &program(&["true"], None).hook).await,
    ];
    let all = refusals.iter().all(|result| matches!(result, Err(EngineError::Refused { .. })));
    ensure(all, || format!("{refusals:?}"))
}

async fn forwards_input(engine: &impl Engine, base: &Base) -> Result<(), CheckFailure> {
    let id = engine.run(&base.container("input", &SLEEP_FOREVER)).await?;
    let Console { output, input, .. } = engine.open(&id, &program(&["cat"], None)).await?;
    // All byte values, including unusual sequences.
    let payload: Vec<u8> = (0..LARGE_SIZE).map(|at| (at ^ (at >> 9)) as u8).collect();
    let (captured, sent) = tokio::join!(read_output(output), send_input(input, &payload));
    sent?;
    let captured = captured?;
    ensure(captured.stdout == payload && captured.code == Some(0), || {
        format!("{} bytes of {LARGE_SIZE}, then {:?}", captured.stdout.len(), captured.code)
    })?;
    Ok(engine.remove(&id).await?)
}

async fn reports_missing_program(engine: &impl Engine, base: &Base) -> Result<(), CheckFailure> {
    let id = engine.run(&base.container("nothing", &SLEEP_FOREVER)).await?;
    let Console { output, input: _input, .. } =
        engine.open(&id, &program(&MISSING_PROGRAM, None)).await?;
    let captured = read_output(output).await?;
    let text = [&captured.stdout[..], &captured.stderr[..]].concat();
    let text = String::from_utf8_lossy(&text);
    let is_reported = matches!(captured.code, Some(126 | 127)) && text.contains("nosuch");
    ensure(is_reported, || format!("{text}, then {:?}", captured.code))?;
    Ok(engine.remove(&id).await?)
}

async fn sets_terminal_size(engine: &impl Engine, base: &Base) -> Result<(), CheckFailure> {
    let id = engine.run(&base.container("size", &SLEEP_FOREVER)).await?;
    let first = TerminalSize { columns: 80, rows: 24 };
    let console = engine.open(&id, &program(&PRINT_TTY_SIZE, Some(first))).await?;
    ensure(console.terminal, || "it has no terminal".to_owned())?;
    let Console { of, output, mut input, .. } = console;
    let writing = async {
        let size = TerminalSize { columns: 97, rows: 31 };
        engine.resize_terminal(&of, size).await?;
        input.write_all(b"go\r").await.map_err(failure)
    };
    let (captured, sent) = tokio::join!(read_output(output), writing);
    sent?;
    let captured = captured?;
    let text = String::from_utf8_lossy(&captured.stdout);
    ensure(text.ends_with("31 97\r\n") && captured.code == Some(0), || format!("{captured:?}"))?;
    Ok(engine.remove(&id).await?)
}

async fn loses_no_data(engine: &impl Engine, base: &Base) -> Result<(), CheckFailure> {
    let mut request = base.container("attended", &ECHO_INPUT);
    (request.spec.stdin_open, request.spec.stdin_once) = (true, true);
    let id = engine.run(&request).await?;
    wait_running(engine, &id).await?;
    let console =
        engine.attach(&id).await?.ok_or_else(|| failure("nobody can sit in front of it"))?;
    let again = engine.attach(&id).await?;
    ensure(again.is_none() && !console.terminal, || format!("{again:?}"))?;
    let Console { output, input, .. } = console;
    let (captured, sent) = tokio::join!(read_output(output), send_input(input, b"second\n"));
    sent?;
    let captured = captured?;
    let expected =
        CapturedOutput { stdout: b"first\nsecond\n".to_vec(), stderr: Vec::new(), code: Some(4) };
    ensure(captured == expected, || format!("{captured:?}"))?;
    engine.remove(&id).await?;
    let id = engine.run(&base.container("alone", &ECHO_INPUT)).await?;
    let nobody = engine.attach(&id).await?;
    ensure(nobody.is_none(), || format!("{nobody:?}"))?;
    Ok(engine.remove(&id).await?)
}

async fn hangs_up(engine: &impl Engine, base: &Base) -> Result<(), CheckFailure> {
    let mut request = base.container("hangs-up", &EXIT_ON_SIGHUP);
    (request.spec.stdin_open, request.spec.stdin_once, request.spec.tty) = (true, true, true);
    let id = engine.run(&request).await?;
    let console =
        engine.attach(&id).await?.ok_or_else(|| failure("nobody can sit in front of it"))?;
    let Console { of, mut output, input: _input, .. } = console;
    let first = next(&mut output).await?;
    ensure(matches!(&first, Some(ExecOutput::Output(_))), || format!("{first:?}"))?;
    engine.hang_up(&of).await?;
    let captured = read_output(output).await?;
    ensure(captured.code == Some(7), || format!("{captured:?}"))?;
    engine.remove(&id).await?;
    Ok(engine.hang_up(&of).await?)
}
