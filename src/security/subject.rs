//! From a client's certificate to a user name: its subject as Java writes it (RFC 2253), then
//! `ssl.principal.mapping.rules`. Pure.
//!
//! ACLs that were made for Kafka name users in exactly this form.

use std::fmt::Write as _;
use std::sync::LazyLock;

use regex::{Captures, Regex};
use x509_parser::asn1_rs::{Any, Tag, ToDer as _};
use x509_parser::x509::AttributeTypeAndValue;

/// The attributes that RFC 2253 has names for; all others are written as numbers.
const NAMES: [(&str, &str); 9] = [
    ("2.5.4.3", "CN"),
    ("2.5.4.6", "C"),
    ("2.5.4.7", "L"),
    ("2.5.4.8", "ST"),
    ("2.5.4.9", "STREET"),
    ("2.5.4.10", "O"),
    ("2.5.4.11", "OU"),
    ("0.9.2342.19200300.100.1.1", "UID"),
    ("0.9.2342.19200300.100.1.25", "DC"),
];

/// The subject of a DER certificate, such as `CN=alice,O=Example`; `None` if it is no certificate.
pub fn distinguished_name(certificate: &[u8]) -> Option<String> {
    let (_, certificate) = x509_parser::parse_x509_certificate(certificate).ok()?;
    let names = certificate.subject().iter().map(|name| {
        let attributes: Option<Vec<String>> = name.iter().map(attribute).collect();
        Some(attributes?.join("+"))
    });
    let mut names = names.collect::<Option<Vec<String>>>()?;
    names.reverse();
    Some(names.join(","))
}

fn attribute(attribute: &AttributeTypeAndValue<'_>) -> Option<String> {
    let number = attribute.attr_type().to_id_string();
    let value = attribute.attr_value();
    let name = NAMES
        .iter()
        .find(|(known, _)| *known == number)
        .map(|(_, name)| *name);
    if let Some((name, text)) = name.zip(text(value)) {
        return Some(format!("{name}={}", escaped(&text)));
    }
    let mut written = format!("{}=#", name.unwrap_or(&number));
    for byte in value.to_der_vec().ok()? {
        let _ = write!(written, "{byte:02x}");
    }
    Some(written)
}

/// `None` for what is no valid text: replacing bytes would give two subjects one name.
fn text(value: &Any<'_>) -> Option<String> {
    match value.tag() {
        Tag::Utf8String
        | Tag::PrintableString
        | Tag::Ia5String
        | Tag::T61String
        | Tag::GeneralString => str::from_utf8(value.data).ok().map(str::to_owned),
        Tag::BmpString => {
            let (units, rest) = value.data.as_chunks::<2>();
            let units: Vec<u16> = units.iter().copied().map(u16::from_be_bytes).collect();
            String::from_utf16(&units).ok().filter(|_| rest.is_empty())
        }
        _ => None,
    }
}

fn escaped(text: &str) -> String {
    let blanks = [' ', '\r'];
    let inner =
        text.len() - text.trim_start_matches(blanks).len()..text.trim_end_matches(blanks).len();
    let mut escaped = String::with_capacity(text.len());
    for (at, character) in text.char_indices() {
        if character == '\0' {
            escaped.push_str("\\00");
            continue;
        }
        if ",=+<>#;\"\\".contains(character) || !inner.contains(&at) {
            escaped.push('\\');
        }
        escaped.push(character);
    }
    escaped
}

/// `ssl.principal.mapping.rules`: the first rule that matches a whole subject makes its name.
#[derive(Clone, Debug)]
pub struct MappingRules(Vec<Rule>);

#[derive(Clone, Debug)]
enum Rule {
    /// The subject as it is.
    Default,
    Replace {
        pattern: Regex,
        replacement: String,
        /// Applied to the result.
        case: fn(&str) -> String,
    },
}

/// Why the rules can't be read.
#[derive(Debug, thiserror::Error)]
pub enum RuleError {
    #[error(
        "ssl.principal.mapping.rules: `{0}` is neither DEFAULT nor RULE:pattern/replacement/ with an optional L or U"
    )]
    Form(String),
    #[error(
        "ssl.principal.mapping.rules: the pattern `{0}` is not a valid regular expression, or \
         uses lookahead or lookbehind, which is not supported"
    )]
    Pattern(String),
}

#[expect(clippy::unwrap_used, reason = "the pattern is a constant, and tested")]
static RULE: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r"^\s*(?:DEFAULT|RULE:((?:\\.|[^\\/])*)/((?:\\.|[^\\/])*)/([LU]?))\s*(?:,|$)")
        .unwrap()
});

impl MappingRules {
    /// # Errors
    /// [`RuleError`].
    pub fn parse(text: &str) -> Result<Self, RuleError> {
        let mut rest = text.trim();
        let mut rules = Vec::new();
        while !rest.is_empty() {
            let found = RULE
                .captures(rest)
                .ok_or_else(|| RuleError::Form(rest.to_owned()))?;
            let part = |index| found.get(index).map(|part| part.as_str());
            rules.push(match part(1).zip(part(2)) {
                None => Rule::Default,
                Some((pattern, replacement)) => Rule::Replace {
                    pattern: Regex::new(&format!("^(?:{pattern})$"))
                        .map_err(|_| RuleError::Pattern(pattern.to_owned()))?,
                    replacement: replacement.to_owned(),
                    case: match part(3) {
                        Some("L") => str::to_lowercase,
                        Some("U") => str::to_uppercase,
                        _ => str::to_owned,
                    },
                },
            });
            rest = rest
                .get(found.get_match().end()..)
                .unwrap_or_default()
                .trim();
        }
        Ok(Self(rules))
    }

    /// The user name of a subject; `None` if no rule matches it.
    pub fn apply(&self, subject: &str) -> Option<String> {
        self.0.iter().find_map(|rule| match rule {
            Rule::Default => Some(subject.to_owned()),
            Rule::Replace {
                pattern,
                replacement,
                case,
            } => Some(case(&expand(replacement, &pattern.captures(subject)?))),
        })
    }
}

/// Java's replacement texts: `$1`, `${name}`, and a backslash before what is meant literally.
fn expand(replacement: &str, groups: &Captures<'_>) -> String {
    let mut expanded = String::new();
    let mut rest = replacement.chars().peekable();
    let is_group = |index: usize| index < groups.len();
    let digit = |character: &char| character.to_digit(10).map(|digit| digit as usize);
    while let Some(character) = rest.next() {
        let group = match (character, rest.peek().and_then(digit)) {
            ('\\', _) => {
                expanded.extend(rest.next());
                continue;
            }
            ('$', Some(first)) if is_group(first) => {
                let mut index = 0;
                // As many digits as still name a group.
                while let Some(longer) = rest
                    .peek()
                    .and_then(digit)
                    .map(|next| index * 10 + next)
                    .filter(|longer| is_group(*longer))
                {
                    index = longer;
                    rest.next();
                }
                groups.get(index)
            }
            ('$', None) if rest.next_if_eq(&'{').is_some() => groups.name(
                &rest
                    .by_ref()
                    .take_while(|next| *next != '}')
                    .collect::<String>(),
            ),
            _ => {
                expanded.push(character);
                continue;
            }
        };
        expanded.push_str(group.map_or("", |group| group.as_str()));
    }
    expanded
}

#[cfg(test)]
mod tests;
