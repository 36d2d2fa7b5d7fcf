//! What is done about a fault: a node that cannot trust its own state must not go on.

use std::io::Write;

/// Stops the process at once: what it would do next could be wrong.
pub fn fatal(error: &dyn std::fmt::Display) -> ! {
    tracing::error!(%error, "a fault; this node stops");
    // Not `eprintln!`, which panics on a full disk: only this thread would end.
    let help = "this node has stopped so as not to answer wrongly";
    let _ = writeln!(std::io::stderr(), "error: {error}\nhelp: {help}");
    std::process::abort()
}
