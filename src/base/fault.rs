//! What is done about a fault: a node that cannot trust its own state must not go on.

use std::io::Write;
use std::time::Duration;

/// How long it may take to say why: standard error may be a pipe that nobody reads.
const TELLING_MAX: Duration = Duration::from_secs(1);

/// Stops the process at once: what it would do next could be wrong.
pub fn fatal(error: &dyn std::fmt::Display) -> ! {
    let _ = std::thread::Builder::new().spawn(|| {
        std::thread::sleep(TELLING_MAX);
        std::process::abort()
    });
    tracing::error!(%error, "fatal error; this node stops");
    // Not `eprintln!`, which panics on a full disk: only this thread would end.
    let help = "this node stopped to avoid returning incorrect results";
    let _ = writeln!(std::io::stderr(), "error: {error}\nhelp: {help}");
    std::process::abort()
}
