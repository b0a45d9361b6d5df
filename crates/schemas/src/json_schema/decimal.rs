//! Decimal numbers. In binary floating point, 19.99 would not be a multiple of 0.01.

use std::cmp::Ordering;

/// Further significant digits are ignored.
const PRECISION: u32 = 38;

/// The mantissa has no trailing zeros, so equal numbers have equal fields.
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
pub(super) struct Decimal {
    negative: bool,
    mantissa: u128,
    exponent: i64,
}

impl Decimal {
    /// `text` must be a valid JSON number.
    pub(super) fn parse(text: &str) -> Self {
        let mut number = Self::default();
        let (mut digits, mut zeros, mut in_fraction) = (0, 0, false);
        for (at, byte) in text.bytes().enumerate() {
            match byte {
                b'-' => number.negative = true,
                b'.' => in_fraction = true,
                b'e' | b'E' => {
                    let power = &text[at + 1..];
                    let extreme = if power.starts_with('-') { i32::MIN } else { i32::MAX };
                    number.exponent += i64::from(power.parse().unwrap_or(extreme));
                    break;
                }
                _ => {
                    number.exponent -= i64::from(in_fraction);
                    if byte == b'0' || digits + zeros >= PRECISION {
                        zeros += u32::from(digits > 0);
                    } else {
                        number.mantissa *= 10u128.pow(zeros + 1);
                        number.mantissa += u128::from(byte - b'0');
                        (digits, zeros) = (digits + zeros + 1, 0);
                    }
                }
            }
        }
        number.exponent += i64::from(zeros);
        if digits == 0 { Self::default() } else { number }
    }

    pub(super) fn is_integer(self) -> bool {
        self.exponent >= 0
    }

    pub(super) fn is_multiple_of(self, divisor: Self) -> bool {
        if self.mantissa == 0 || divisor.mantissa == 0 || self.exponent < divisor.exponent {
            return self.mantissa == 0;
        }
        // Cancels the power of ten against the divisor, because multiplying could overflow.
        let mut rest = divisor.mantissa;
        for factor in [2, 5] {
            for _ in divisor.exponent..self.exponent {
                if !rest.is_multiple_of(factor) {
                    break;
                }
                rest /= factor;
            }
        }
        self.mantissa.is_multiple_of(rest)
    }

    pub(super) fn write_key(self, out: &mut Vec<u8>) {
        let bytes = 16 - self.mantissa.leading_zeros() as usize / 8;
        out.extend_from_slice(&[u8::from(self.negative), bytes as u8]);
        out.extend_from_slice(&self.mantissa.to_le_bytes()[..bytes]);
        out.extend_from_slice(&self.exponent.to_le_bytes());
    }

    /// A sort key for the absolute value.
    fn magnitude(self) -> Option<(i64, u128)> {
        let power = self.mantissa.checked_ilog10()?;
        Some((self.exponent + i64::from(power), self.mantissa * 10u128.pow(PRECISION - 1 - power)))
    }

    pub(super) fn compare(self, other: Self) -> Ordering {
        let absolute = if self.exponent == other.exponent || other.mantissa == 0 {
            self.mantissa.cmp(&other.mantissa)
        } else {
            self.magnitude().cmp(&other.magnitude())
        };
        let signed = if self.negative { absolute.reverse() } else { absolute };
        other.negative.cmp(&self.negative).then(signed)
    }
}
