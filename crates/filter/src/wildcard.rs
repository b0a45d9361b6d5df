//! The operand of the `wildcard` rule, in which `*` matches any text.

use memchr::memmem;

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Wildcard {
    /// The literal before each `*`.
    literals: Vec<String>,
    suffix: String,
}

impl Wildcard {
    pub(crate) fn parse(text: &str) -> Result<Self, &'static str> {
        let (mut literals, mut suffix) = (Vec::new(), String::new());
        let mut characters = text.chars();
        while let Some(character) = characters.next() {
            match character {
                '*' if characters.as_str().starts_with('*') => return Err("consecutive wildcards"),
                '*' => literals.push(std::mem::take(&mut suffix)),
                '\\' => match characters.next() {
                    Some(escaped @ ('*' | '\\')) => suffix.push(escaped),
                    _ => return Err("a backslash must escape * or a backslash"),
                },
                _ => suffix.push(character),
            }
        }
        Ok(Self { literals, suffix })
    }

    pub(crate) fn matches(&self, value: &[u8]) -> bool {
        let Some(rest) = value.strip_suffix(self.suffix.as_bytes()) else { return false };
        let Some((prefix, inner)) = self.literals.split_first() else { return rest.is_empty() };
        let Some(rest) = rest.strip_prefix(prefix.as_bytes()) else { return false };
        // The first occurrence leaves the most text for later literals, so no backtracking is needed.
        let rest = inner.iter().try_fold(rest, |rest, literal| {
            rest.get(memmem::find(rest, literal.as_bytes())? + literal.len()..)
        });
        rest.is_some()
    }
}
