//! A size that may be given as a percentage of another, as Redis's `maxmemory-clients`.

use super::value::{Bytes, Value};

/// Such as `64mb` or `5%`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Portion {
    /// So many bytes.
    Fixed(Bytes),
    /// At most 100.
    Percent(u64),
}

impl Default for Portion {
    fn default() -> Self {
        Self::Fixed(Bytes(0))
    }
}

impl Portion {
    /// How much it is of a whole.
    pub fn of(self, whole: Bytes) -> Bytes {
        match self {
            Self::Fixed(bytes) => bytes,
            Self::Percent(percent) => Bytes(whole.0 / 100 * percent),
        }
    }
}

impl Value for Portion {
    fn assign(&mut self, text: &str) -> Result<(), String> {
        *self = match (Bytes::parse(text), text.strip_suffix('%').map(str::parse::<u64>)) {
            (Some(bytes), _) => Self::Fixed(bytes),
            (_, Some(Ok(percent @ ..=100))) => Self::Percent(percent),
            (_, Some(Ok(_))) => {
                return Err("percentage argument must be less or equal to 100".into());
            }
            _ => return Err("argument must be a memory or percent value".into()),
        };
        Ok(())
    }

    fn number(&self) -> Option<u64> {
        if let Self::Fixed(bytes) = self { Some(bytes.0) } else { None }
    }

    fn text(&self) -> String {
        match self {
            Self::Fixed(bytes) => bytes.redis(),
            Self::Percent(percent) => format!("{percent}%"),
        }
    }
}
