//! Breaks long lines between words, where people read them.

use std::borrow::Cow;
use std::os::fd::AsFd;

/// The text as it fits the terminal that `out` is; unchanged if it is none, such as a file, or if
/// the text is JSON.
pub(crate) fn for_terminal(text: &str, out: impl AsFd) -> Cow<'_, str> {
    match terminal_size::terminal_size_of(out) {
        Some((width, _)) if !text.starts_with('{') => wrap(text, usize::from(width.0)),
        _ => text.into(),
    }
}

/// What is continued on the next line is indented by two more than its first line. A word that is
/// too long stays whole, so that it can be copied.
fn wrap(text: &str, width: usize) -> Cow<'_, str> {
    if text.lines().all(|line| line.chars().count() <= width) {
        return text.into();
    }
    let mut wrapped: Vec<String> = Vec::new();
    for line in text.lines() {
        let mut rest = line;
        let indent = line.len() - line.trim_start_matches(' ').len() + 2;
        let mut shown = String::new();
        while let Some(at) = break_of(rest, width.saturating_sub(shown.len())) {
            wrapped.push(shown + rest[..at].trim_end());
            rest = rest[at..].trim_start();
            shown = " ".repeat(indent);
        }
        wrapped.push(shown + rest);
    }
    wrapped.join("\n").into()
}

/// Where a line is broken that is longer than `room`: before the last word that does not fit, or
/// behind the first one if that alone is too long.
fn break_of(line: &str, room: usize) -> Option<usize> {
    let end = line.char_indices().nth(room)?.0;
    let text = line.len() - line.trim_start().len();
    let space = |part: &str| part.rfind(' ').filter(|at| *at > text);
    let next = || line[end..].find(' ').map(|at| end + at);
    // A word that ends just there fits.
    if line[end..].starts_with(' ') { Some(end) } else { space(&line[..end]).or_else(next) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_lines_break_between_words() {
        let text = "one two three four\n  five six seven\nshort";
        assert_eq!(wrap(text, 10), "one two\n  three\n  four\n  five six\n    seven\nshort");
        assert_eq!(wrap(text, 80), text);
    }

    #[test]
    fn what_has_no_spaces_stays_whole() {
        assert_eq!(
            wrap("see /a/very/long/path for more", 10),
            "see\n  /a/very/long/path\n  for more"
        );
        assert_eq!(wrap("zürichzürich ü", 6), "zürichzürich\n  ü");
    }
}
