//! Converts decimals between text and Avro's form: a big-endian integer and a scale.

use super::binary::Result;
use num_bigint::{BigInt, Sign};

/// Conversions take quadratic time.
const MAX_BITS: u64 = 4096;
const TOO_LONG: &str = "a decimal has too many digits";

/// The number `unscaled / 10^scale`.
pub(super) struct Decimal {
    unscaled: BigInt,
    pub(super) scale: i64,
}

impl Decimal {
    fn new(unscaled: BigInt, scale: i64) -> Result<Self> {
        let fits = unscaled.bits().max(scale.unsigned_abs()) <= MAX_BITS;
        fits.then_some(Self { unscaled, scale }).ok_or(TOO_LONG)
    }

    pub(super) fn from_bytes(bytes: &[u8], scale: i64) -> Result<Self> {
        if bytes.is_empty() {
            return Err("a decimal has no bytes");
        }
        Self::new(BigInt::from_signed_bytes_be(bytes), scale)
    }

    pub(super) fn parse(text: &str) -> Result<Self> {
        if text.len() as u64 > 2 * MAX_BITS {
            return Err(TOO_LONG);
        }
        let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
        let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
        match (format!("{whole}{fraction}").parse(), exponent.parse::<i32>()) {
            (Ok(unscaled), Ok(exponent)) if fraction.bytes().all(|c| c.is_ascii_digit()) => {
                Self::new(unscaled, fraction.len() as i64 - i64::from(exponent))
            }
            _ => Err("expected a decimal number"),
        }
    }

    /// Converts to the given precision and scale, without rounding.
    pub(super) fn rescale(self, precision: u32, scale: u32) -> Result<Self> {
        let shift = i64::from(scale) - self.scale;
        let Self { mut unscaled, scale } = Self::new(self.unscaled, scale.into())?;
        let factor = BigInt::from(10).pow(shift.unsigned_abs() as u32);
        if shift >= 0 {
            unscaled *= factor;
        } else if &unscaled % &factor == BigInt::ZERO {
            unscaled /= factor;
        } else {
            return Err("the decimal has more fractional digits than its scale allows");
        }
        if unscaled.magnitude().to_string().len() > precision as usize {
            return Err("the decimal has more digits than its precision allows");
        }
        Self::new(unscaled, scale)
    }

    /// Extends the sign to at least `size` bytes.
    pub(super) fn to_bytes(&self, size: usize) -> Vec<u8> {
        let bytes = self.unscaled.to_signed_bytes_be();
        let sign = if self.unscaled.sign() == Sign::Minus { 0xff } else { 0 };
        [vec![sign; size.saturating_sub(bytes.len())], bytes].concat()
    }

    pub(super) fn to_text(&self) -> String {
        let sign = if self.unscaled.sign() == Sign::Minus { "-" } else { "" };
        let (digits, places) = (self.unscaled.magnitude(), self.scale.unsigned_abs() as usize);
        if self.scale <= 0 {
            return format!("{sign}{digits}{}", "0".repeat(places));
        }
        let digits = format!("{digits:00$}", places + 1);
        let (whole, fraction) = digits.split_at(digits.len() - places);
        format!("{sign}{whole}.{fraction}")
    }
}
