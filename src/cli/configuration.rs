//! `talus config …`: check and show settings.

use super::flags::Settings;
use clap::{Args, Subcommand, ValueEnum};
use std::path::PathBuf;
use talus_admin::failure::Failure;
use talus_base::config::live::show;
use talus_base::config::reference::{effective, reference};
use talus_base::config::{Loaded, Sources};

#[derive(Subcommand)]
pub enum Configuration {
    /// Validate a configuration file, or the environment variables if no file is given
    Check {
        /// Configuration file
        #[arg(env = "TALUS_CONFIG")]
        file: Option<PathBuf>,
    },
    /// Print every setting that `talus serve` would use with the same options
    Show(Show),
    /// Print a configuration file with every setting, its default and its description
    Init,
}

#[derive(Args)]
pub struct Show {
    #[command(flatten)]
    settings: Settings,
    /// Show the source of each value
    #[arg(long)]
    origin: bool,
    /// Output format
    #[arg(short, long, value_name = "FORMAT", default_value = "toml")]
    output: Format,
}

#[derive(Clone, Copy, ValueEnum)]
enum Format {
    Toml,
    Json,
}

impl Configuration {
    pub fn run(self) -> Result<(), Failure> {
        match self {
            Configuration::Check { file } => check(file),
            Configuration::Show(show) => {
                super::say(show.print()?);
                Ok(())
            }
            Configuration::Init => {
                super::say(reference());
                Ok(())
            }
        }
    }
}

fn check(file: Option<PathBuf>) -> Result<(), Failure> {
    let loaded = Sources::of_process(file, Vec::new()).load()?;
    for warning in &loaded.warnings {
        eprintln!("warning: {warning}");
    }
    println!("the settings are right");
    Ok(())
}

impl Show {
    pub fn print(self) -> Result<String, Failure> {
        let Loaded { config, origins, .. } = self.settings.load()?;
        let shown = show(&config, &origins);
        Ok(match self.output {
            Format::Toml => effective(&config, &shown, self.origin),
            Format::Json => {
                let json = serde_json::to_string_pretty(&shown);
                json.expect("strings and booleans are JSON") + "\n"
            }
        })
    }
}
