//! `talus config …`: check and show settings.

use super::flags::Settings;
use clap::{Args, Subcommand, ValueEnum};
use std::fs::File;
use std::path::PathBuf;
use talus_admin::failure::Failure;
use talus_base::config::convert::convert;
use talus_base::config::live::show;
use talus_base::config::reference::{effective, reference};
use talus_base::config::{Live, Loaded, Sources};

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
    /// Print a configuration file of Redis, Valkey or Pika as TOML, including its passwords
    Convert {
        /// File to convert, such as redis.conf or pika.conf
        file: PathBuf,
    },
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
            Configuration::Check { file } => check(Sources::of_process(file, Vec::new()).load()?),
            Configuration::Convert { file } => {
                let converted = convert(&file)?;
                warn(&converted.warnings);
                super::say(converted.toml);
                Ok(())
            }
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

pub fn warn(warnings: &[String]) {
    for warning in warnings {
        eprintln!("warning: {warning}");
    }
}

/// Reports the warnings, and validates the ACL rules and command names in the settings.
pub fn check(mut loaded: Loaded) -> Result<(), Failure> {
    warn(&loaded.warnings);
    // A configuration may be checked on another host, where the files that it names are missing.
    if loaded.config.server.users.0.is_empty()
        && File::open(&loaded.config.server.acl_file).is_err()
    {
        loaded.config.server.acl_file.clear();
    }
    talus_server::FirstUsers::read(&Live::new(loaded)).map_err(Failure::new)?;
    println!("the settings are right");
    Ok(())
}

impl Show {
    pub fn print(self) -> Result<String, Failure> {
        let Loaded { config, origins, warnings, .. } = self.settings.load()?;
        warn(&warnings);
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
