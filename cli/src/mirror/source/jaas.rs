//! Parses `sasl.jaas.config`: `MODULE FLAG NAME=VALUE...;`.

use std::collections::BTreeMap;

const SYNTAX: &str = "must have the form `MODULE required NAME=\"VALUE\" ...;`, with \\\\\" for a \
                      quote inside a value";

/// Returns the login module's options. An error never quotes the text.
pub(super) fn options(text: &str) -> Result<BTreeMap<String, String>, &'static str> {
    let (mut rest, mut options, mut words) = (skip_blanks(text), BTreeMap::new(), 0);
    while !rest.is_empty() && !rest.starts_with(';') {
        let name = take_until(&mut rest, &['=', ';']);
        rest = skip_blanks(rest);
        if let Some(after) = rest.strip_prefix('=') {
            if name.contains(['"', '\'']) {
                return Err(SYNTAX);
            }
            rest = skip_blanks(after);
            options.insert(name.to_owned(), take_value(&mut rest)?);
            rest = skip_blanks(rest);
        } else if words < 2 && options.is_empty() {
            words += 1;
        } else {
            return Err(SYNTAX);
        }
    }
    if skip_blanks(rest.trim_start_matches(';')).is_empty() { Ok(options) } else { Err(SYNTAX) }
}

/// Skips white space and comments.
fn skip_blanks(mut text: &str) -> &str {
    loop {
        text = text.trim_start();
        let end = match text.get(..2) {
            Some("//") => "\n",
            Some("/*") => "*/",
            _ => return text,
        };
        text = text[2..].split_once(end).map_or("", |(_, rest)| rest);
    }
}

fn take_until<'a>(rest: &mut &'a str, ends: &[char]) -> &'a str {
    let end = rest.find(|c: char| c.is_whitespace() || ends.contains(&c));
    let (word, after) = rest.split_at(end.unwrap_or(rest.len()));
    *rest = after;
    word
}

fn take_value(rest: &mut &str) -> Result<String, &'static str> {
    let mut chars = rest.chars();
    let quote = match chars.next() {
        Some(quote @ ('"' | '\'')) => quote,
        Some('“' | '”' | '„' | '‘' | '’') => {
            return Err("has typographic quotes: use \" instead");
        }
        _ => return Ok(take_until(rest, &[';']).to_owned()),
    };
    let mut value = String::new();
    loop {
        match chars.next().ok_or(SYNTAX)? {
            '\\' => value.push(escape(&mut chars).ok_or(SYNTAX)?),
            char if char == quote => break,
            char => value.push(char),
        }
    }
    *rest = chars.as_str();
    Ok(value)
}

/// Reads what follows a backslash, as Java's `StreamTokenizer` does.
fn escape(chars: &mut std::str::Chars<'_>) -> Option<char> {
    let rest = chars.as_str();
    let octal = |length| {
        let digits = rest.get(..length).filter(|digits: &&str| !digits.starts_with('+'))?;
        Some((u8::from_str_radix(digits, 8).ok()?, length))
    };
    if let Some((code, length)) = (1..=3).rev().find_map(octal) {
        *chars = rest[length..].chars();
        return Some(code.into());
    }
    Some(match chars.next()? {
        'a' => '\x07',
        'b' => '\x08',
        'f' => '\x0c',
        'n' => '\n',
        'r' => '\r',
        't' => '\t',
        'v' => '\x0b',
        other => other,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_read_with_any_quoting() {
        for (text, password) in [
            (r#"a.Module required username="u" password="p w;=//";"#, "p w;=//"),
            (r#"a.Module required username='u' password='p"w';"#, "p\"w"),
            (r#"a.Module required username = "u"password = "p\"\\\101" ;"#, "p\"\\A"),
            ("a.Module required /* c */ username=u password=cA==; // c", "cA=="),
            (r#"a.Module required username="u" password="p""#, "p"),
        ] {
            let options = options(text).expect(text);
            assert_eq!((&*options["username"], &*options["password"]), ("u", password));
        }
    }

    #[test]
    fn ambiguous_text_is_rejected() {
        for text in [
            r#"a.Module required password="p"#,
            r#"a.Module required password="p"w";"#,
            r#"a.Module required password="p"w"x=y;"#,
            "a.Module required password=p w;",
            "a.Module required password=p;w;",
            "a.Module required password=“p”;",
        ] {
            assert!(options(text).is_err(), "{text}");
        }
    }
}
