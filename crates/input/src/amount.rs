//! Amounts of milliseconds or bytes: plain numbers, or numbers with a unit.

/// Describes what [`bytes`] accepts, for error messages.
pub const A_SIZE: &str = "a number of bytes, or a size such as 512KiB, 64MiB or 10GB";

/// Describes what [`millis`] accepts, for error messages.
pub const A_SPAN: &str = "a number of milliseconds, or a time such as 500ms, 90s, 12h or 7d";

/// `K`, `M` and `G` alone are missing because they are ambiguous: 1000 or 1024.
const SIZES: [(&str, u64); 9] = [
    ("b", 1),
    ("kb", 1_000),
    ("mb", 1_000_000),
    ("gb", 1_000_000_000),
    ("tb", 1_000_000_000_000),
    ("kib", 1 << 10),
    ("mib", 1 << 20),
    ("gib", 1 << 30),
    ("tib", 1 << 40),
];

/// Most decimals of a size: the twelfth decimal of a terabyte is one byte.
const MAX_DECIMALS: usize = 12;

/// Parses a size in bytes. `None` if the text is not a size, or not a whole number of bytes.
#[must_use]
pub fn bytes(text: &str) -> Option<u64> {
    let text = text.trim();
    if is_plain(text) {
        return text.parse().ok();
    }
    let (number, unit) = text.split_at(text.find(|char: char| char.is_ascii_alphabetic())?);
    let is_it = |(name, _): &&(&str, u64)| unit.eq_ignore_ascii_case(name);
    let (_, factor) = SIZES.iter().find(is_it)?;
    let (whole, decimals) = number.trim_end().split_once('.').unwrap_or((number.trim_end(), "0"));
    if !is_plain(whole) || !is_plain(decimals) || decimals.len() > MAX_DECIMALS {
        return None;
    }
    let number: u128 = format!("{whole}{decimals}").parse().ok()?;
    let scale = 10_u128.pow(u32::try_from(decimals.len()).ok()?);
    let scaled = number.checked_mul(u128::from(*factor))?;
    if scaled % scale == 0 { u64::try_from(scaled / scale).ok() } else { None }
}

/// Parses a duration in milliseconds. `None` if the text is not a duration, or not a whole
/// number of milliseconds.
#[must_use]
pub fn millis(text: &str) -> Option<u64> {
    let text = text.trim();
    if is_plain(text) {
        return text.parse().ok();
    }
    let length = humantime::parse_duration(text).ok()?;
    let is_whole = length.subsec_nanos() % 1_000_000 == 0;
    u64::try_from(length.as_millis()).ok().filter(|_| is_whole)
}

/// A size in the largest unit that has a whole number of it, such as `64MiB`. [`bytes`] reads it.
#[must_use]
pub fn size(bytes: u64) -> String {
    let units = [("TiB", 1 << 40), ("GiB", 1 << 30), ("MiB", 1 << 20), ("KiB", 1 << 10)];
    in_units(bytes, &units)
}

/// A time in the largest unit that has a whole number of it, such as `7d`. [`millis`] reads it.
#[must_use]
pub fn length(millis: u64) -> String {
    let units = [("d", 86_400_000), ("h", 3_600_000), ("m", 60_000), ("s", 1_000), ("ms", 1)];
    in_units(millis, &units)
}

fn in_units(amount: u64, units: &[(&str, u64)]) -> String {
    let whole = units.iter().find(|(_, unit)| amount > 0 && amount.is_multiple_of(*unit));
    whole.map_or_else(|| amount.to_string(), |(name, unit)| format!("{}{name}", amount / unit))
}

/// Digits only. `+1` and `1_000` are not numbers to most other programs that read them.
fn is_plain(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn what_is_shown_is_read_back(amount: u64, unit in 0_u32..45) {
            let amount = amount >> 20 >> unit << unit;
            prop_assert_eq!(bytes(&size(amount)), Some(amount));
            prop_assert_eq!(millis(&length(amount)), Some(amount));
        }
    }

    #[test]
    fn amounts_are_shown_in_their_largest_unit() {
        assert_eq!([0, 1000, 1 << 20, 3 << 29].map(size), ["0", "1000", "1MiB", "1536MiB"]);
        let times = [0, 300, 90_000, 604_800_000].map(length);
        assert_eq!(times, ["0", "300ms", "90s", "7d"]);
    }

    #[test]
    fn sizes_are_exact() {
        for (text, expected) in [
            ("0", 0),
            ("1048576", 1 << 20),
            ("64MiB", 64 << 20),
            ("64 mib", 64 << 20),
            ("10GB", 10_000_000_000),
            ("1.5KiB", 1536),
            ("0.001kB", 1),
            (" 7b ", 7),
            ("18446744073709551615", u64::MAX),
        ] {
            assert_eq!(bytes(text), Some(expected), "{text}");
        }
        for text in [
            "",
            "1.5",
            "10G",
            "1k",
            "GB",
            "-1",
            "-1GB",
            "+1",
            "1e6",
            "1_000",
            "1,5GB",
            "1.5.5GB",
            "0.1B",
            "0.0001kB",
            "1GB2",
            "18446744073709551616",
            "99999999999TB",
            "1.GB",
            "ⅷGB",
        ] {
            assert_eq!(bytes(text), None, "{text}");
        }
    }

    #[test]
    fn lengths_of_time_are_exact() {
        for (text, expected) in
            [("250", 250), ("90s", 90_000), ("7d", 604_800_000), ("1h 30m", 5_400_000), ("0s", 0)]
        {
            assert_eq!(millis(text), Some(expected), "{text}");
        }
        for text in ["", "-1", "7 moons", "1us", "1.5", "99999999999999999999"] {
            assert_eq!(millis(text), None, "{text}");
        }
    }

    proptest! {
        #[test]
        fn nothing_that_is_typed_panics(text in "[0-9.]{0,25} ?[a-zA-Zµ ]{0,4}") {
            let _ = (bytes(&text), millis(&text), crate::moment(&text), crate::host_port(&text));
        }
    }
}
