//! Tells the user what a command is waiting for, once that takes long.

use std::pin::pin;
use std::time::Duration;

use super::printer::Printer;

/// Longest time that a command waits without saying what for.
pub(crate) const SILENCE_MAX: Duration = Duration::from_secs(10);

/// Awaits `work`, and prints "still waiting for `what`" if it is slow.
pub(crate) async fn explained<T>(
    printer: &Printer,
    what: &str,
    work: impl Future<Output = T>,
) -> T {
    let mut work = pin!(work);
    if let Ok(result) = tokio::time::timeout(SILENCE_MAX, &mut work).await {
        return result;
    }
    printer.say(&format!("still waiting for {what}"));
    work.await
}
