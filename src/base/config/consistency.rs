//! The read levels, in the words of `server.read_consistency` and `CLIENT CONSISTENCY`.

use std::str::FromStr;

use super::value::Value;

/// How new the state must be that a read is answered from.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Consistency {
    /// It holds all that anybody has written or read before, as a quorum confirms.
    #[default]
    Linearizable,
    /// The same, but the leader trusts its clock for a moment after a quorum has confirmed it.
    Lease,
    /// It holds what this connection has written, and what its tokens stand for.
    Session,
    /// It holds all that was written more than so many milliseconds ago.
    Bounded(u32),
    /// Whatever this node has.
    Stale,
}

impl Consistency {
    /// Whether a read meets the latest state, and with it the latest users.
    pub fn is_latest(self) -> bool {
        matches!(self, Self::Linearizable | Self::Lease)
    }

    /// Whether a read has log time pushed forward when it meets a key that is due.
    pub fn pushes_time(self) -> bool {
        self != Self::Stale
    }
}

impl FromStr for Consistency {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        const WRONG: &str =
            "argument must be linearizable, lease, session, bounded <milliseconds> or stale";
        let text = text.to_ascii_lowercase();
        match text.split_whitespace().collect::<Vec<_>>()[..] {
            ["linearizable"] => Ok(Self::Linearizable),
            ["lease"] => Ok(Self::Lease),
            ["session"] => Ok(Self::Session),
            ["bounded", ms] => ms.parse().map(Self::Bounded).map_err(|_| WRONG),
            ["stale"] => Ok(Self::Stale),
            _ => Err(WRONG),
        }
    }
}

impl Value for Consistency {
    fn assign(&mut self, text: &str) -> Result<(), String> {
        *self = text.parse()?;
        Ok(())
    }

    fn text(&self) -> String {
        match self {
            Self::Linearizable => "linearizable".into(),
            Self::Lease => "lease".into(),
            Self::Session => "session".into(),
            Self::Bounded(ms) => format!("bounded {ms}"),
            Self::Stale => "stale".into(),
        }
    }
}
