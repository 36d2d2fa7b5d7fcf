//! Converts a configuration file of Redis, Valkey or Pika to TOML.

use std::path::Path;

use super::load::{Origin, load_contents};
use super::{Problem, SETTINGS, pika, rewrite, source};

/// The result of a conversion.
pub struct Converted {
    /// The settings of the file, including its secrets.
    pub toml: String,
    /// What was changed or left out.
    pub warnings: Vec<String>,
}

/// Converts `file` and the files that it includes. The environment is not consulted.
pub fn convert(file: &Path) -> Result<Converted, Vec<Problem>> {
    let loaded = load_contents(source::read_file(file, pika::read))?;
    let (mut toml, mut section) = (String::new(), "");
    for (row, _) in SETTINGS.iter().zip(&loaded.origins).filter(|(_, it)| **it != Origin::Default) {
        if std::mem::replace(&mut section, row.section) != row.section {
            toml += &format!("\n[{section}]\n");
        }
        toml += &format!("{} = {}\n", row.key, rewrite::toml_value(row, &loaded.config));
    }
    Ok(Converted { toml: toml.trim_start().into(), warnings: loaded.warnings })
}
