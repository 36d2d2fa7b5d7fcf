//! Which keyspace events are published, in the letters of Redis's `notify-keyspace-events`.

use super::value::Value;

/// The classes that `A` stands for.
const ALL: &str = "g$lshzxetd";
/// Every letter but `A`, in the order in which Redis prints them.
const LETTERS: &str = "g$lshzxetdanocKEmSTIV";

/// A set of those letters.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct EventClasses(u32);

impl EventClasses {
    /// Whether a letter is among them.
    pub fn has(self, letter: char) -> bool {
        bit(letter).is_some_and(|bit| self.0 & bit != 0)
    }

    /// Whether events that name hash fields are enabled.
    #[doc(hidden)]
    pub fn has_subkeys(self) -> bool {
        self.0 >> (LETTERS.len() - "STIV".len()) != 0 && self.has('h')
    }
}

fn bit(letter: char) -> Option<u32> {
    LETTERS.find(letter).map(|at| 1 << at)
}

impl Value for EventClasses {
    fn assign(&mut self, text: &str) -> Result<(), String> {
        let bits = text.replace('A', ALL).chars().try_fold(0, |bits, it| Some(bits | bit(it)?));
        self.0 = bits.ok_or("Invalid event class character. Use 'Ag$lshzxeKEtmdnocaSTIV'.")?;
        Ok(())
    }

    fn text(&self) -> String {
        let letters: String = LETTERS.chars().filter(|letter| self.has(*letter)).collect();
        letters.replace(ALL, "A")
    }
}
