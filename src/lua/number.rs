//! Numbers as text, as C reads and prints them, but the same on every machine.

/// Up to here `%.14g` prints all digits of a whole number.
const WHOLE_MAX: f64 = 1e14;

/// The number that a string stands for.
pub fn parse(text: &[u8]) -> Option<f64> {
    let text = std::str::from_utf8(text.trim_ascii()).ok()?;
    let unsigned = text.strip_prefix(['-', '+']).unwrap_or(text);
    let Some(digits) = unsigned.strip_prefix("0x").or_else(|| unsigned.strip_prefix("0X")) else {
        return text.parse().ok();
    };
    let value = parse_digits(digits.as_bytes(), 16)?;
    Some(if text.starts_with('-') { -value } else { value })
}

/// A whole number without a sign, in a base from 2 to 36.
pub fn parse_digits(digits: &[u8], base: u32) -> Option<f64> {
    let add = |sum: u128, digit: &u8| {
        let digit = char::from(*digit).to_digit(base)?;
        Some(sum.saturating_mul(base.into()).saturating_add(digit.into()))
    };
    digits.iter().try_fold(0, add).filter(|_| !digits.is_empty()).map(|sum| sum as f64)
}

fn is_small_and_whole(value: f64) -> bool {
    value.abs() < WHOLE_MAX && (value as i64 as f64).to_bits() == value.to_bits()
}

/// What printing a number costs.
pub fn format_steps(value: f64) -> usize {
    if is_small_and_whole(value) { 60 } else { 1000 }
}

/// As Lua prints a number.
pub fn format(value: f64) -> String {
    if is_small_and_whole(value) { (value as i64).to_string() } else { general(value, 14) }
}

/// `%f`. NaN has no sign: processors differ in it.
pub fn fixed(value: f64, decimals: usize) -> String {
    if value.is_nan() { "nan".into() } else { format!("{value:.decimals$}") }
}

/// `%e`.
pub fn scientific(value: f64, decimals: usize) -> String {
    match split(value, decimals) {
        Some((digits, exponent)) => format!("{digits}e{exponent:+03}"),
        None => fixed(value, 0),
    }
}

/// `%g`.
pub fn general(value: f64, precision: usize) -> String {
    let decimals = precision.max(1) - 1;
    let Some((digits, exponent)) = split(value, decimals) else { return fixed(value, 0) };
    match decimals.checked_add_signed(-exponent) {
        Some(decimals) if exponent >= -4 => without_zeros(&fixed(value, decimals)).into(),
        _ => format!("{}e{exponent:+03}", without_zeros(&digits)),
    }
}

/// Digits and exponent of a finite number.
fn split(value: f64, decimals: usize) -> Option<(String, isize)> {
    let text = format!("{value:.decimals$e}");
    let (digits, exponent) = text.split_once('e')?;
    Some((digits.into(), exponent.parse().ok()?))
}

fn without_zeros(text: &str) -> &str {
    if text.contains('.') { text.trim_end_matches('0').trim_end_matches('.') } else { text }
}

/// The bytes of a double, the highest first. All NaNs have the same.
pub fn double_bytes(value: f64) -> [u8; 8] {
    if value.is_nan() { (0x7ff8_u64 << 48).to_be_bytes() } else { value.to_be_bytes() }
}

/// The same of a float.
pub fn float_bytes(value: f64) -> [u8; 4] {
    if value.is_nan() { (0x7fc0_u32 << 16).to_be_bytes() } else { (value as f32).to_be_bytes() }
}

/// The integer in 1 to 8 bytes, the highest first.
pub fn from_bytes(bytes: &[u8], is_signed: bool) -> f64 {
    let is_negative = is_signed && bytes.first().is_some_and(|first| *first >= 0x80);
    bytes.iter().fold(-i128::from(is_negative), |sum, byte| sum << 8 | i128::from(*byte)) as f64
}

/// The float in 4 bytes or the double in 8, the highest first.
pub fn from_float_bytes(bytes: &[u8]) -> f64 {
    let bits = bytes.iter().fold(0, |bits, byte| bits << 8 | u64::from(*byte));
    if bytes.len() == 4 { f32::from_bits(bits as u32).into() } else { f64::from_bits(bits) }
}
