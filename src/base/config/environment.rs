//! Reads settings from `TALUS_SECTION__KEY` variables, and reports variables that resemble them.

use super::problem::nearest;
use super::settings::{SETTINGS, Setting};
use super::source::{Assignment, Contents, is_section};

/// Stands for a value that is not UTF-8. No real variable can contain this character.
pub(super) const NOT_TEXT: &str = "\0";
const PREFIX: &str = "TALUS_";
/// Variables of the command line, which are not settings.
const OPTIONS: [&str; 6] = [
    "TALUS_CA_CERT_FILE",
    "TALUS_CONFIG",
    "TALUS_PASSWORD_FILE",
    "TALUS_TOKEN_FILE",
    "TALUS_URL",
    "TALUS_USER",
];

/// An unknown name with two underscores is an error. Other names may belong to a script, so they only get a warning.
pub(super) fn read(variables: &[(String, String)]) -> Contents {
    let mut contents = Contents::default();
    for (name, value) in variables {
        let upper = name.to_ascii_uppercase();
        if !upper.starts_with(PREFIX) || OPTIONS.contains(&name.as_str()) {
            continue;
        }
        let place = name.escape_debug().to_string();
        let is_unset = |meant: &String| variables.iter().all(|(name, _)| name != meant);
        match SETTINGS.iter().find(|row| row.variable() == *name) {
            _ if value == NOT_TEXT => {
                contents.warn(&place, "this environment variable is IGNORED: it is not UTF-8 text");
            }
            Some(setting) => {
                contents.assignments.push(Assignment { setting, text: value.clone(), place })
            }
            None if is_service_link(name, value) => {}
            None if name.starts_with(PREFIX) && name.contains("__") => {
                let help = nearest(name, SETTINGS.iter().map(Setting::variable));
                let help = help.map(|near| format!("did you mean {near}?"));
                contents.refuse(
                    &place,
                    "this environment variable matches no setting",
                    help.as_deref(),
                );
            }
            None => {
                if let Some(meant) = intended(&upper[PREFIX.len()..]).filter(is_unset) {
                    let message = "this environment variable matches no setting and is IGNORED";
                    contents.warn(&place, format!("{message}; did you mean {meant}?"));
                }
            }
        }
    }
    contents
}

/// Whether Kubernetes or Docker defines this variable for a service whose name starts with `talus`.
fn is_service_link(name: &str, value: &str) -> bool {
    let has_port_number =
        name.split("_PORT_").skip(1).any(|rest| rest.starts_with(|c: char| c.is_ascii_digit()));
    has_port_number
        || name.ends_with("_SERVICE_HOST")
        || name.contains("_SERVICE_PORT")
        || (name.ends_with("_PORT") && value.contains("://"))
}

/// The variable that was probably meant by `name`, which is in upper case and lacks the prefix.
fn intended(name: &str) -> Option<String> {
    let is_name = |other: &str| other.replace('-', "_").eq_ignore_ascii_case(name);
    let has_short_name = |row: &&Setting| {
        [Some(row.key), row.redis_name, row.flag.map(|it| it.name)]
            .into_iter()
            .flatten()
            .any(is_name)
    };
    let similar = || {
        let known = SETTINGS.iter().map(Setting::variable).chain(OPTIONS.map(String::from));
        nearest(name, known.map(|it| it[PREFIX.len()..].to_owned()))
    };
    let in_section = || {
        let (section, _) = name.split_once('_')?;
        is_section(&section.to_ascii_lowercase()).then(|| format!("{section}__<KEY>"))
    };
    let by_short_name = SETTINGS.iter().find(has_short_name).map(Setting::variable);
    by_short_name.or_else(|| Some(format!("{PREFIX}{}", similar().or_else(in_section)?)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn warnings(variables: &str) -> Vec<String> {
        let pairs = variables.split_whitespace().map(|it| it.split_once('=').unwrap());
        let contents =
            read(&Vec::from_iter(pairs.map(|(name, value)| (name.into(), value.into()))));
        assert_eq!(contents.problems, []);
        contents.warnings
    }

    #[test]
    fn misspelt_variables_get_a_warning_without_their_value() {
        let single = SETTINGS.iter().map(|row| (row.variable().replace("__", "_"), row.variable()));
        let others = [
            ("TALUS_SERVER_PASWORD", "TALUS_SERVER__PASSWORD"),
            ("talus_server__password", "TALUS_SERVER__PASSWORD"),
            ("TALUS_PASSWORD", "TALUS_SERVER__PASSWORD"),
            ("TALUS_REQUIREPASS", "TALUS_SERVER__PASSWORD"),
            ("TALUS_PORT", "TALUS_SERVER__PORT"),
            ("TALUS_CONFG", "TALUS_CONFIG"),
            ("TALUS_ADMIN_CREDENTIALS", "TALUS_ADMIN__<KEY>"),
        ];
        for (name, meant) in single.chain(others.map(|(name, meant)| (name.into(), meant.into()))) {
            let warning = warnings(&format!("{name}=hunter2")).concat();
            assert!(warning.ends_with(&format!("did you mean {meant}?")), "{name}: {warning}");
            assert!(!warning.contains("hunter2"));
        }
        assert!(warnings("TALUS_SERVER__PASSWORD=\0").concat().contains("not UTF-8"));
    }

    #[test]
    fn other_variables_are_accepted_silently() {
        let variables = "TALUS_SERVICE_HOST=10.0.0.1 TALUS_SERVICE_PORT=6379 TALUS_SERVICE_PORT_REDIS=6379
            TALUS_PORT=tcp://10.0.0.1:6379 TALUS_PORT_6379_TCP_PORT=6379 TALUS_SERVER_PORT=tcp://10.0.0.1:6379
            TALUS_ADMIN_PORT_80_TCP_ADDR=10.0.0.1 TALUS__A_SERVICE_HOST=10.0.0.1 TALUS_USER=a TALUS_CA_CERT_FILE=a
            TALUS_VERSION=1 TALUS_IMAGE=a TALUS_CLIENTS=a TALUS_VALKEY=a TALUS_RCLONE=a TALUS_TEST_ALL=1
            TALUS_PASSWORD=a TALUS_SERVER__PASSWORD=a";
        assert_eq!(warnings(variables), [""; 0]);
    }
}
