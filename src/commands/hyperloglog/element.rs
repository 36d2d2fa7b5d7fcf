//! What a HyperLogLog keeps of an element: of its hash, which register it concerns, and how many zero
//! bits come next. Half of all elements have none, a quarter have one, …; so the most zeros seen tell
//! how many elements there were.

use super::value::REGISTERS;
use crate::murmur::murmur64;

/// The seed that Redis hashes elements with.
const SEED: u64 = 0xadc8_3b19;
/// Bits of a hash that choose the register.
const REGISTER_BITS: u32 = REGISTERS.ilog2();

/// The register that an element concerns, and the value that it is to have at least: from 1 to 51.
pub fn trace(element: &[u8]) -> (usize, u8) {
    let hash = murmur64(element, SEED);
    let rest = hash >> REGISTER_BITS | 1 << (u64::BITS - REGISTER_BITS);
    (hash as usize % REGISTERS, rest.trailing_zeros() as u8 + 1)
}
