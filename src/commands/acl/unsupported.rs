//! Commands and ACL categories of Redis 6 to 8, Valkey, their modules and Pika that Talus does not implement.
//!
//! Rules and renames that name them are stored, so that they restrict a later version that implements them. Other unknown
//! names are errors: a misspelt `-flushal` must not leave FLUSHALL allowed.
//!
//! Replicas decode stored rules with these lists and that of `pika/replaced.rs`, so
//! adding a name requires a new feature level.

const CATEGORIES: &str = "array search timeseries";

const COMMANDS: &str = "arcount ardel ardelrange arget argetrange argrep arinfo arinsert arlastitems arlen \
    armget armset arnext arop arring arscan arseek arset bf.load cf.compact cf.debug client|import-source \
    cluster|bumpepoch cluster|cancelslotmigrations cluster|count-failure-reports cluster|delslotsrange \
    cluster|flushslot cluster|flushslots cluster|getslotmigrations cluster|migrateslots cluster|migration \
    cluster|saveconfig cluster|set-config-epoch cluster|syncslots host: module|load module|loadex module|unload \
    post sflush stralgo trimslots vadd vcard vdim vemb vgetattr vinfo vismember vlinks vrandmember vrange vrem \
    vsetattr vsim";

/// The prefixes that Talus implements. Any other `prefix.name` is a command of a module that it lacks.
const OWN_PREFIXES: &str = "bf cf cms json talus tdigest topk";

/// Whether a lowercase `command`, `command|argument` or `@category` is one of them.
pub(super) fn is_known(name: &[u8]) -> bool {
    let is_in = |list: &str, name: &str| list.split(' ').any(|it| it == name);
    let is_plain = |byte: &u8| byte.is_ascii_alphanumeric() || b"@|.:_-".contains(byte);
    let Some(name) = str::from_utf8(name).ok().filter(|_| name.iter().all(is_plain)) else {
        return false;
    };
    if let Some(category) = name.strip_prefix('@') {
        return is_in(CATEGORIES, category);
    }
    let command = name.split('|').next().unwrap_or_default();
    let is_module = |(prefix, verb): (&str, &str)| !verb.is_empty() && !is_in(OWN_PREFIXES, prefix);
    is_in(COMMANDS, name)
        || is_in(COMMANDS, command)
        || crate::pika::replacement(command.as_bytes()).is_some()
        || command.split_once('.').is_some_and(is_module)
}
