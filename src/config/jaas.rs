//! The options of a JAAS line, as in `sasl.jaas.config`: `some.LoginModule required name="value" other=value;`.
//!
//! The module's class is not looked at. No error repeats a part of the line, which holds passwords.

use std::collections::BTreeMap;
use std::iter::Peekable;
use std::str::Chars;

use super::ConfigError;
use super::listener::conflict;

pub(super) const KEY: &str = "sasl.jaas.config";

/// The options of the line's first module.
pub(super) fn options(line: &str) -> Result<BTreeMap<String, String>, ConfigError> {
    parse(&mut line.chars().peekable()).ok_or_else(|| {
        let form = "is not of the form `CLASS required name=\"value\" ...;`: check its quotes";
        conflict(KEY, form.to_owned())
    })
}

fn parse(rest: &mut Peekable<Chars<'_>>) -> Option<BTreeMap<String, String>> {
    let (_class, _flag) = (word(rest)?, word(rest)?);
    let mut options = BTreeMap::new();
    loop {
        skip_blanks(rest);
        if rest.peek().is_none_or(|next| *next == ';') {
            return Some(options);
        }
        let name = word(rest)?;
        skip_blanks(rest);
        rest.next_if_eq(&'=')?;
        options.insert(name, word(rest)?);
    }
}

fn skip_blanks(rest: &mut Peekable<Chars<'_>>) {
    while rest.next_if(|next| next.is_whitespace()).is_some() {}
}

/// A bare word, or a text in single or double quotes, in which a backslash escapes.
fn word(rest: &mut Peekable<Chars<'_>>) -> Option<String> {
    skip_blanks(rest);
    let Some(quote) = rest.next_if(|next| matches!(next, '"' | '\'')) else {
        let is_inner = |next: &char| !next.is_whitespace() && !matches!(next, '=' | ';' | '"');
        let word: String = std::iter::from_fn(|| rest.next_if(is_inner)).collect();
        return (!word.is_empty()).then_some(word);
    };
    let mut text = String::new();
    loop {
        text.push(match rest.next()? {
            end if end == quote => return Some(text),
            '\\' => match rest.next()? {
                'n' => '\n',
                'r' => '\r',
                't' => '\t',
                other => other,
            },
            other => other,
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_are_read_with_and_without_quotes() {
        let line = "a.Module required\n username = 'al ice' password=\"p;\\\"=\" user_bob=plain ;";
        let expected = [
            ("password", "p;\"="),
            ("user_bob", "plain"),
            ("username", "al ice"),
        ];
        let expected = expected.map(|(name, value)| (name.to_owned(), value.to_owned()));
        assert_eq!(options(line).unwrap(), expected.into());
        assert!(options("a.Module required;").unwrap().is_empty());
    }

    #[test]
    fn a_broken_line_is_refused_without_its_password() {
        for line in [
            "",
            "a.Module required password=\"hunter2",
            "a.Module required hunter2;",
        ] {
            let error = options(line).unwrap_err().to_string();
            assert!(error.contains(KEY) && !error.contains("hunter2"), "{error}");
        }
    }
}
