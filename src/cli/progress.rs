//! How far long work is: on standard error, if that is a terminal. What is shown is cleared when it is dropped.

use indicatif::{ProgressBar, ProgressFinish, ProgressStyle};

/// Of so many bytes.
pub fn bar(doing: &'static str, bytes: u64) -> ProgressBar {
    let template = "{msg} {wide_bar} {bytes}/{total_bytes}, {eta} left";
    styled(ProgressBar::new(bytes), template).with_message(doing)
}

/// Of bytes whose number nobody knows beforehand.
pub fn bytes() -> ProgressBar {
    styled(ProgressBar::no_length(), "{bytes} in {elapsed}, {bytes_per_sec}")
}

/// Of keys, likewise.
pub fn keys() -> ProgressBar {
    styled(ProgressBar::no_length(), "{human_pos} keys, {per_sec}")
}

fn styled(bar: ProgressBar, template: &str) -> ProgressBar {
    let style = ProgressStyle::with_template(template).expect("a valid template");
    bar.with_style(style).with_finish(ProgressFinish::AndClear)
}
