//! Exact decimal numbers.

use std::cmp::Ordering;
use std::fmt;
use std::ops::Neg;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::response::{TableError, invalid};

const MAX_DIGITS: u32 = 38;

/// A decimal of up to 38 significant digits: zero, or a magnitude from 1E-130 to below 1E+126.
///
/// The value is `coefficient * 10^exponent`. The coefficient has no trailing zero, so each value has one form.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "(i128, i16)")]
pub struct Number {
    coefficient: i128,
    exponent: i16,
}

impl Number {
    fn new(negative: bool, mut magnitude: u128, mut exponent: i64) -> Result<Self, TableError> {
        if magnitude == 0 {
            return Ok(Number::default());
        }
        while magnitude.is_multiple_of(10) {
            magnitude /= 10;
            exponent += 1;
        }
        if magnitude.ilog10() >= MAX_DIGITS {
            return Err(too_precise());
        }
        match exponent + i64::from(magnitude.ilog10()) {
            126.. => Err(invalid!(
                "Number overflow. Attempting to store a number with magnitude larger than supported range"
            )),
            ..-130 => Err(invalid!(
                "Number underflow. Attempting to store a number with magnitude smaller than supported range"
            )),
            _ => {
                let coefficient = if negative { -(magnitude as i128) } else { magnitude as i128 };
                Ok(Number { coefficient, exponent: exponent as i16 })
            }
        }
    }

    /// Returns the exact sum, or an error if no `Number` can hold it.
    pub fn checked_add(self, other: Number) -> Result<Number, TableError> {
        if self.coefficient == 0 || other.coefficient == 0 {
            return Ok(if self.coefficient == 0 { other } else { self });
        }
        let (high, low) = if self.exponent >= other.exponent { (self, other) } else { (other, self) };
        // After an overflow the sum has 39 digits or more and ends in a digit of `low`, which is not zero.
        let scale = 10u128.checked_pow(high.exponent.abs_diff(low.exponent).into());
        let a = scale.and_then(|scale| scale.checked_mul(high.coefficient.unsigned_abs())).ok_or_else(too_precise)?;
        let b = low.coefficient.unsigned_abs();
        let same_sign = high.coefficient.signum() == low.coefficient.signum();
        let magnitude = if same_sign { a.checked_add(b).ok_or_else(too_precise)? } else { a.abs_diff(b) };
        Number::new(if a >= b { high.coefficient < 0 } else { low.coefficient < 0 }, magnitude, low.exponent.into())
    }

    /// Returns the integer part, or `None` if the number is negative or too large.
    pub fn to_u64(self) -> Option<u64> {
        let magnitude = u128::try_from(self.coefficient).ok()?;
        let scale = 10u128.checked_pow(self.exponent.unsigned_abs().into());
        let whole = if self.exponent < 0 {
            scale.map_or(0, |scale| magnitude / scale)
        } else {
            magnitude.checked_mul(scale?)?
        };
        whole.try_into().ok()
    }

    pub(crate) fn digits(self) -> u32 {
        self.coefficient.unsigned_abs().checked_ilog10().map_or(0, |log| log + 1)
    }

    /// Returns bytes that sort as the numbers do: sign, position of the first digit, digits padded to 38.
    pub(crate) fn ordered_bytes(self) -> [u8; 18] {
        let mut bytes = [0; 18];
        bytes[0] = (self.coefficient.signum() + 1) as u8;
        bytes[1] = (i32::from(self.exponent) + self.digits() as i32 + 129) as u8;
        let padded = self.coefficient.unsigned_abs() * 10u128.pow(MAX_DIGITS - self.digits());
        bytes[2..].copy_from_slice(&padded.to_be_bytes());
        if self.coefficient < 0 {
            bytes[1..].iter_mut().for_each(|byte| *byte = !*byte);
        }
        bytes
    }
}

fn too_precise() -> TableError {
    invalid!("Attempting to store more than 38 significant digits in a Number")
}

impl TryFrom<(i128, i16)> for Number {
    type Error = TableError;

    fn try_from((coefficient, exponent): (i128, i16)) -> Result<Self, TableError> {
        Number::new(coefficient < 0, coefficient.unsigned_abs(), exponent.into())
    }
}

impl From<u64> for Number {
    fn from(value: u64) -> Self {
        Number::new(false, value.into(), 0).expect("a u64 has at most 20 digits")
    }
}

impl Neg for Number {
    type Output = Number;

    fn neg(self) -> Number {
        Number { coefficient: -self.coefficient, ..self }
    }
}

impl Ord for Number {
    fn cmp(&self, other: &Self) -> Ordering {
        self.ordered_bytes().cmp(&other.ordered_bytes())
    }
}

impl PartialOrd for Number {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl FromStr for Number {
    type Err = TableError;

    fn from_str(text: &str) -> Result<Self, TableError> {
        let malformed = || invalid!("The parameter cannot be converted to a numeric value: {text:.100}");
        let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
        let exponent: i32 = exponent.parse().map_err(|_| malformed())?;
        let unsigned = mantissa.strip_prefix(['+', '-']).unwrap_or(mantissa);
        let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, ""));
        let digits = [whole, fraction].concat();
        if digits.is_empty() || !digits.bytes().all(|byte| byte.is_ascii_digit()) {
            return Err(malformed());
        }
        let significant = digits.trim_end_matches('0');
        let magnitude = if significant.is_empty() { 0 } else { significant.parse().map_err(|_| too_precise())? };
        let shift = whole.len() as i64 - significant.len() as i64;
        Number::new(text.starts_with('-'), magnitude, i64::from(exponent) + shift)
    }
}

impl fmt::Display for Number {
    /// Prints all digits without an exponent, as DynamoDB does.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let places = usize::from(self.exponent.unsigned_abs());
        if self.exponent >= 0 {
            return write!(f, "{}{}", self.coefficient, "0".repeat(places));
        }
        let digits = format!("{:0width$}", self.coefficient.unsigned_abs(), width = places + 1);
        let (whole, fraction) = digits.split_at(digits.len() - places);
        write!(f, "{}{whole}.{fraction}", if self.coefficient < 0 { "-" } else { "" })
    }
}
