//! Human-readable quantities.

/// `3 GiB`.
pub fn size(bytes: u64) -> String {
    scaled(bytes as f64, 1024.0, &["B", "KiB", "MiB", "GiB", "TiB"], " ")
}

/// Formats `number` in the largest unit that fits. Each unit is `step` times the previous one.
pub fn scaled(mut number: f64, step: f64, units: &[&str], space: &str) -> String {
    let mut unit = 0;
    while number >= step && unit + 1 < units.len() {
        number /= step;
        unit += 1;
    }
    let digits = usize::from(unit > 0 && number < 99.95);
    let text = format!("{number:.digits$}");
    let text = text.strip_suffix(".0").unwrap_or(&text);
    format!("{text}{space}{}", units[unit])
}
