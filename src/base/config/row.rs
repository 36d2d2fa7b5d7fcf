//! The description of one setting, and the macro that builds the table of settings.

use std::sync::LazyLock;

use super::settings::Config;
use super::value::Value;

/// One row of the table.
#[derive(Clone, Copy)]
pub struct Setting {
    /// Table of the TOML file.
    pub section: &'static str,
    /// Key in that table.
    pub key: &'static str,
    /// What it is for, in sentences.
    pub doc: &'static str,
    /// The default as the file spells it.
    pub default: &'static str,
    /// What `CONFIG GET` calls it, if Redis has it.
    pub redis_name: Option<&'static str>,
    /// The option of `talus serve`, if it has one of its own.
    pub flag: Option<Flag>,
    /// Smallest and largest number.
    pub bounds: Option<(u64, u64)>,
    /// Its default is at most one part of so many of this process's memory.
    pub memory_share: Option<u64>,
    /// The same of the disk that holds the data.
    pub disk_share: Option<u64>,
    /// Whether it may change while the node runs.
    pub is_live: bool,
    /// Whether its value is never shown.
    pub is_secret: bool,
    pub(super) get: fn(&Config) -> &dyn Value,
    pub(super) get_mut: fn(&mut Config) -> &mut dyn Value,
}

/// An option of the command line.
#[derive(Clone, Copy)]
pub struct Flag {
    /// Without the dashes.
    pub name: &'static str,
    /// What help puts in the place of its value: what kind of thing it is.
    pub value: &'static str,
}

impl Setting {
    pub(super) const fn redis(mut self, name: &'static str) -> Self {
        self.redis_name = Some(name);
        self
    }

    pub(super) const fn flag(mut self, name: &'static str, value: &'static str) -> Self {
        self.flag = Some(Flag { name, value });
        self
    }

    pub(super) const fn within(mut self, min: u64, max: u64) -> Self {
        self.bounds = Some((min, max));
        self
    }

    pub(super) const fn share(mut self, parts: u64) -> Self {
        self.memory_share = Some(parts);
        self
    }

    pub(super) const fn of_disk(mut self, parts: u64) -> Self {
        self.disk_share = Some(parts);
        self
    }

    pub(super) const fn live(mut self) -> Self {
        self.is_live = true;
        self
    }

    pub(super) const fn secret(mut self) -> Self {
        self.is_secret = true;
        self
    }

    /// `section.key`.
    pub fn path(&self) -> String {
        format!("{}.{}", self.section, self.key)
    }

    /// Name of the environment variable.
    pub fn variable(&self) -> String {
        format!("TALUS_{}__{}", self.section, self.key).to_ascii_uppercase()
    }

    /// What `CONFIG GET` calls it: Redis's name, or the path.
    pub fn config_name(&self) -> String {
        self.redis_name.map_or_else(|| self.path(), String::from)
    }

    /// Its value in `config`.
    pub fn value<'a>(&self, config: &'a Config) -> &'a dyn Value {
        (self.get)(config)
    }

    /// See [`Value::is_multiline`].
    pub(super) fn is_multiline(&self) -> bool {
        static DEFAULTS: LazyLock<Config> = LazyLock::new(Config::default);
        self.value(&DEFAULTS).is_multiline()
    }

    /// Its value for people: hidden if it is a secret.
    pub fn shown(&self, config: &Config) -> String {
        let text = self.value(config).text();
        if self.is_secret && !text.is_empty() { "(hidden)".into() } else { text }
    }

    /// Reads `text` into `config`; on an error nothing has changed.
    pub fn assign(&self, config: &mut Config, text: &str) -> Result<(), String> {
        if let Ok(number) = text.parse::<i128>() {
            self.check_bounds(number)?;
        }
        let before = self.value(config).text();
        let value = (self.get_mut)(config);
        value.assign(text)?;
        let checked = value.number().map_or(Ok(()), |number| self.check_bounds(number.into()));
        if checked.is_err() {
            value.assign(&before).expect("a value reads what it printed");
        }
        checked
    }

    fn check_bounds(&self, number: i128) -> Result<(), String> {
        match self.bounds {
            Some((min, max)) if !(i128::from(min)..=i128::from(max)).contains(&number) => {
                Err(format!("argument must be between {min} and {max} inclusive"))
            }
            _ => Ok(()),
        }
    }
}

macro_rules! settings {
    ($($(#[doc = $about:literal])* $section:ident: $name:ident {
        $($(#[doc = $doc:literal])* $key:ident: $kind:ty = $default:literal $(. $fact:ident ( $($arg:expr),* ))* ;)*
    })*) => {
        /// What a node runs with.
        #[derive(Clone, PartialEq, Eq)]
        pub struct Config { $($(#[doc = $about])* pub $section: $name),* }

        $($(#[doc = $about])*
        #[derive(Clone, Default, PartialEq, Eq)]
        pub struct $name { $($(#[doc = $doc])* pub $key: $kind),* })*

        impl Default for Config {
            fn default() -> Self {
                let mut config = Config { $($section: $name::default()),* };
                for setting in SETTINGS {
                    setting.assign(&mut config, setting.default).expect("a default is within bounds");
                }
                config
            }
        }

        /// The sections and what they are about, in the order of the file.
        pub const SECTIONS: &[(&str, &str)] =
            &[$((stringify!($section), concat!($($about, "\n"),*))),*];

        /// All settings, in the order of the file.
        pub const SETTINGS: &[Setting] = &[$($(Setting {
            section: stringify!($section),
            key: stringify!($key),
            doc: concat!($($doc, "\n"),*),
            default: $default,
            redis_name: None,
            flag: None,
            bounds: None,
            memory_share: None,
            disk_share: None,
            is_live: false,
            is_secret: false,
            get: |config| &config.$section.$key,
            get_mut: |config| &mut config.$section.$key,
        }$(.$fact($($arg),*))*),*),*];
    };
}

pub(super) use settings;
