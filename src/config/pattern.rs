//! Regular expressions from clients. They match topics in a subscription, transactional ids in a
//! listing, and clients in a metrics subscription. Pure.
//!
//! - A pattern matches whole names. The syntax is RE2's, or that of the `regex` crate. There is no
//!   look-around and there are no back-references, so matching takes linear time.
//! - `\w`, `\d` and similar classes match only ASCII, as in RE2. Topic names are ASCII too, so no
//!   topic is missed.
//! - A hostile pattern costs bounded memory. A pattern is refused if its text or its compiled form
//!   exceeds a limit.

mod re2;

use std::borrow::Cow;

use regex::bytes::{Regex, RegexBuilder};

/// The length limit of a pattern's text. The text needs its own limit, because it is parsed before
/// its compiled size is known.
const TEXT_BYTES_MAX: usize = 1 << 15;
/// The size limit of a short pattern's compiled form. It is enough for several times
/// `[\w.-]{1,249}`.
const COMPILED_BYTES_MAX: usize = 1 << 18;
/// Each byte of a list of names raises that limit, so that the list fits.
const COMPILED_BYTES_PER_LIST_BYTE: usize = 128;
/// The number of alternatives and repetitions that such a list may have. Matching takes time for
/// each of them.
const LIST_CHOICES_MAX: usize = 2048;
/// The size limit of the matcher's cache of states.
const CACHE_BYTES_MAX: usize = 1 << 20;
/// How deep groups may nest.
const NEST_MAX: u32 = 64;

/// The reason why a pattern is invalid, as a message for its author.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InvalidPattern(pub String);

/// A pattern that compiles.
#[derive(Clone, Debug)]
pub struct Pattern(Regex);

impl Pattern {
    /// # Errors
    /// The text is not a valid regular expression, or is too large.
    pub fn new(text: &str) -> Result<Self, InvalidPattern> {
        if text.len() > TEXT_BYTES_MAX {
            let reason = format!("it is longer than {TEXT_BYTES_MAX} bytes");
            return Err(InvalidPattern(reason));
        }
        let text = without_quotes(text);
        let size_max = compiled_size_max(&text);
        // The translation comes second, because it would change the meaning of a few patterns that
        // the `regex` crate accepts, and that mirrors have stored.
        let compiled = compile_whole(&text, size_max).or_else(|error| match error {
            regex::Error::Syntax(_) => {
                compile_whole(&re2::translate(&text), size_max).map_err(|_| error)
            }
            _ => Err(error),
        });
        compiled
            .map(Self)
            .map_err(|error| InvalidPattern(error.to_string()))
    }

    /// Whether it matches the whole name.
    pub fn matches(&self, name: &str) -> bool {
        self.0.is_match(name.as_bytes())
    }
}

/// A count can make a short text large, so a pattern with one never counts as a list.
fn compiled_size_max(text: &str) -> usize {
    let choices = text.matches(['|', '?', '*', '+']).count();
    if text.contains('{') || choices > LIST_CHOICES_MAX {
        return COMPILED_BYTES_MAX;
    }
    COMPILED_BYTES_MAX + text.len() * COMPILED_BYTES_PER_LIST_BYTE
}

fn compile_whole(text: &str, size_max: usize) -> Result<Regex, regex::Error> {
    // Compile the text alone first. A pattern with unbalanced parentheses, such as `a)|(b`, would
    // become valid inside the wrapping group.
    compile(text, size_max)?;
    compile(&format!(r"\A(?:{text})\z"), size_max)
}

fn compile(text: &str, size_max: usize) -> Result<Regex, regex::Error> {
    let build = |is_unicode| {
        RegexBuilder::new(text)
            .unicode(is_unicode)
            .size_limit(size_max)
            .dfa_size_limit(CACHE_BYTES_MAX)
            .nest_limit(NEST_MAX)
            .build()
    };
    build(false).or_else(|error| match error {
        // Retry with Unicode, because RE2 also has non-ASCII classes such as `\pL`.
        regex::Error::Syntax(_) => build(true).map_err(|_| error),
        _ => Err(error),
    })
}

/// Replaces each `\Q...\E` section with its escaped text, because the `regex` crate does not
/// support that syntax. Without `\E`, the section extends to the end.
fn without_quotes(text: &str) -> Cow<'_, str> {
    if !text.contains(r"\Q") {
        return Cow::Borrowed(text);
    }
    let mut plain = String::with_capacity(text.len());
    let mut rest = text;
    while let Some((before, after)) = rest.split_once('\\') {
        plain.push_str(before);
        rest = if let Some(quoted) = after.strip_prefix('Q') {
            let (quoted, after) = quoted.split_once(r"\E").unwrap_or((quoted, ""));
            plain.push_str(&regex::escape(quoted));
            after
        } else {
            // Copy the escaped character too, so that an escaped backslash cannot start a `\Q`.
            let mut after = after.chars();
            plain.push('\\');
            plain.extend(after.next());
            after.as_str()
        };
    }
    plain.push_str(rest);
    Cow::Owned(plain)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn matches(pattern: &str, name: &str) -> bool {
        Pattern::new(pattern).unwrap().matches(name)
    }

    #[test]
    fn a_pattern_matches_whole_names() {
        assert!(matches("a.*", "abc"));
        assert!(!matches("b", "abc"));
        assert!(matches("a|abc", "abc"));
        assert!(!matches("a|b", "ab"));
    }

    #[test]
    fn what_is_no_pattern_alone_is_refused() {
        for text in [
            "[",
            "a)|(b",
            "(?=a)",
            r"(a)\1",
            "a{1000}{1000}{1000}",
            r"\Qa\E)",
        ] {
            let refused = Pattern::new(text);
            assert!(matches!(refused, Err(InvalidPattern(_))));
        }
        let deep = format!("{}a{}", "(".repeat(500), ")".repeat(500));
        assert!(Pattern::new(&deep).is_err());
        assert!(Pattern::new(&"[a]".repeat(TEXT_BYTES_MAX)).is_err());
        let padded = format!(
            "(?:(?:.?){{1000}}){{15}}{}",
            "(?:)".repeat(1000) + &"x".repeat(9000)
        );
        assert!(Pattern::new(&padded).is_err());
        assert!(Pattern::new(&".?".repeat(15_000)).is_err());
    }

    /// With Unicode classes, the first two patterns would take 3 MiB or more, and be refused.
    #[test]
    fn classes_are_those_of_re2() {
        assert!(matches(r"[\w.-]{1,64}", "orders.v1-eu"));
        assert!(matches(r"(?:[\w.-]{1,64}\.){1,4}\d+", "orders.eu.1"));
        assert!(!matches(r"\w", "\u{e9}") && !matches(r"\d", "\u{0661}"));
        assert!(matches(r"(?i)ORDERS\b.*", "orders-1"));
    }

    #[test]
    fn a_pattern_may_say_more_than_ascii() {
        assert!(matches(r"\pL+", "orders"));
        assert!(matches("[a\u{e9}]+|caf\u{e9}", "aa"));
    }

    #[test]
    fn a_list_of_names_is_a_pattern() {
        for (count, dot) in [(400, "."), (400, r"\."), (800, ".")] {
            let name = |n| format!("orders.region-{n}.payments.events.v1");
            let names: Vec<String> = (0..count).map(|n| name(n).replace('.', dot)).collect();
            assert!(matches(&names.join("|"), &name(count - 1)));
        }
    }

    #[test]
    fn what_only_re2_accepts_has_its_meaning_there() {
        for (pattern, wanted, other) in [
            (r"shop\.[\w-.]+", "shop.eu-1.a", "shop.a/b"),
            (r"[\d-_]+", "1-_", "1A"),
            (r"[^[]+", "orders", "a[b"),
            (r"[[:alpha:]\d-.]+", "a1-.", "a:"),
            (r"[]\w-.]+", "]a-", "a["),
            (r"[\w-a-c]", "-", "."),
            (r"${env}|a{2}", "aa", "a"),
            (r"a{,3}", "a{,3}", "aaa"),
            (r"a{b{1,}", "a{bb", "a{"),
            (r"{\x{41}\p{Lu}\p{^Lu}", "{ABc", "{ABC"),
            (r"\101\0556", "A-6", "A"),
            (r"(?P<1st>a)[\<&&]", "a&", "a1"),
        ] {
            assert!(matches(pattern, wanted), "{pattern}");
            assert!(!matches(pattern, other), "{pattern}");
        }
    }

    #[test]
    fn an_intersection_of_classes_keeps_its_meaning() {
        assert!(matches("[a-z&&[^b]]", "a") && !matches("[a-z&&[^b]]", "b"));
    }

    #[test]
    fn what_is_quoted_is_text() {
        assert!(matches(r"\Qa.b\E.*", "a.bc") && !matches(r"\Qa.b\E.*", "axbc"));
        assert!(matches(r"x\Q(a", "x(a"), "to the end");
        assert!(matches(r"\Qab\E*\Q.\E", "abb."));
        assert!(
            matches(r"\\Qa.", r"\Qab"),
            "an escaped backslash quotes nothing"
        );
        assert!(matches(r"\Qa\\E", r"a\"));
    }
}
