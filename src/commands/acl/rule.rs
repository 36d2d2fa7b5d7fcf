//! What all rules have in common: how words become rules, and what can be wrong with one.

/// What the meaning of rules depends on.
#[derive(Debug, Clone, Copy)]
pub struct Defaults {
    /// Whether a new selector may use all channels: Redis's `acl-pubsub-default`.
    pub all_channels: bool,
    /// Commands of a later feature level cannot be named: some member would not understand the rule.
    pub level: u32,
}

impl Defaults {
    /// For rules that were checked before, and leave nothing to defaults.
    pub(super) const STORED: Self = Self { all_channels: false, level: u32::MAX };
}

/// What is wrong with a rule, in Redis's words.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(super) enum RuleError {
    #[error("Syntax error")]
    Syntax,
    #[error("Unknown command or category name in ACL")]
    UnknownName,
    #[error("Allowing first-arg of a subcommand is not supported")]
    ArgumentOfSubcommand,
    #[error(
        "Adding a pattern after the * pattern (or the 'allkeys' flag) is not valid and does not have any \
         effect. Try 'resetkeys' to start with an empty list of patterns"
    )]
    AfterAllKeys,
    #[error(
        "Adding a pattern after the * pattern (or the 'allchannels' flag) is not valid and does not have \
         any effect. Try 'resetchannels' to start with an empty list of channels"
    )]
    AfterAllChannels,
    #[error("The password you are trying to remove from the user does not exist")]
    NoSuchPassword,
    #[error(
        "The password hash must be exactly 64 characters and contain only lowercase hexadecimal characters"
    )]
    BadHash,
    #[error("The rule needs feature level 5; finish the upgrade or remove the rule")]
    Level,
}

/// Makes one rule of the words from `(` to `)`. The error is the word whose parenthesis is not closed.
pub(super) fn join_selectors(words: &[impl AsRef<[u8]>]) -> Result<Vec<Vec<u8>>, &[u8]> {
    let (mut words, mut rules) = (words.iter().map(AsRef::as_ref), Vec::new());
    while let Some(first) = words.next() {
        let mut rule = first.to_vec();
        while rule.starts_with(b"(") && !rule.ends_with(b")") {
            rule.push(b' ');
            rule.extend_from_slice(words.next().ok_or(first)?);
        }
        rules.push(rule);
    }
    Ok(rules)
}

/// The words of a line.
pub(super) fn words(line: &[u8]) -> impl Iterator<Item = &[u8]> {
    line.split(u8::is_ascii_whitespace).filter(|word| !word.is_empty())
}

/// A copy of a name or a pattern, which must still be one word when it is printed.
pub(super) fn one_word(text: &[u8]) -> Result<Vec<u8>, RuleError> {
    let separates = |byte: &u8| matches!(byte, 0 | b'\t'..=b'\r' | b' ');
    if text.iter().any(separates) { Err(RuleError::Syntax) } else { Ok(text.to_vec()) }
}
