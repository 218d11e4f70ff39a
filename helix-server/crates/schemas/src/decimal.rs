//! Numbers with all their digits.

use num_bigint::{BigInt, Sign};

use super::source::SchemaError;

/// Converting a number takes quadratic time.
const MAX_DECIMAL_BYTES: usize = 256;
const MAX_DIGITS: usize = 600;

/// All spellings of a number are equal in this form.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Decimal {
    is_negative: bool,
    /// Without zeros at either end.
    pub digits: String,
    exponent: i64,
}

impl Decimal {
    pub fn parse(text: &str) -> Option<Self> {
        Self::with_scale(text).map(|(number, _)| number)
    }

    /// With the decimal places that the text has.
    pub(super) fn with_scale(text: &str) -> Option<(Self, i64)> {
        let (mantissa, power) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
        let unsigned = mantissa.strip_prefix('-').unwrap_or(mantissa);
        let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, ""));
        if whole.is_empty() || !whole.bytes().chain(fraction.bytes()).all(|byte| byte.is_ascii_digit()) {
            return None;
        }
        let (all, scale) =
            ([whole, fraction].concat(), fraction.len() as i64 - i64::from(power.parse::<i32>().ok()?));
        let exponent = (all.len() - all.trim_end_matches('0').len()) as i64 - scale;
        let number = match all.trim_matches('0') {
            "" => Self::default(),
            digits => Self { is_negative: text.starts_with('-'), digits: digits.to_owned(), exponent },
        };
        Some((number, scale))
    }

    /// The number times ten to the power of `scale`; `None` if that is not whole, or too long.
    pub(super) fn unscaled(&self, scale: i64) -> Option<BigInt> {
        if self.digits.is_empty() {
            return Some(BigInt::ZERO);
        }
        let zeros = usize::try_from(self.exponent.checked_add(scale)?)
            .ok()
            .filter(|zeros| self.digits.len() + zeros <= MAX_DIGITS)?;
        let magnitude: BigInt = (self.digits.clone() + &"0".repeat(zeros)).parse().ok()?;
        Some(if self.is_negative { -magnitude } else { magnitude })
    }

    pub(super) fn is_multiple_of(&self, factor: &Self) -> bool {
        let both = self.unscaled(-factor.exponent).zip(factor.unscaled(-factor.exponent));
        both.is_some_and(|(number, factor)| factor != BigInt::ZERO && number % factor == BigInt::ZERO)
    }
}

/// A JSON number with every digit.
pub(super) fn to_json(unscaled: &[u8], scale: i64) -> Result<String, SchemaError> {
    if unscaled.len() > MAX_DECIMAL_BYTES {
        return Err(SchemaError::too_large());
    }
    let number = BigInt::from_signed_bytes_be(unscaled);
    Ok(match usize::try_from(scale) {
        Ok(0) => number.to_string(),
        Ok(scale @ ..=MAX_DECIMAL_BYTES) => {
            let digits = format!("{:0>width$}", number.magnitude().to_string(), width = scale + 1);
            let (whole, fraction) = digits.split_at(digits.len() - scale);
            format!("{}{whole}.{fraction}", if number.sign() == Sign::Minus { "-" } else { "" })
        }
        _ => format!("{number}e{}", -i128::from(scale)),
    })
}
