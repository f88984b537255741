//! The text of a profile: lines of `key = value`, where a key is the name of a flag.
//!
//! - An invalid line is refused with its line number. A backslash has no special meaning.
//! - Errors never quote an invalid line, because it may hold a password.

use std::collections::BTreeMap;

use anyhow::{Result, anyhow, bail};

use crate::credentials::{addresses, mechanism};
use crate::login::ConsoleUrl;
use crate::output::joined;
use crate::registry_location::check_url;

/// The flags that a profile can hold.
pub const FLAGS: [&str; 16] = [
    "bootstrap",
    "command-config",
    "tls",
    "tls-ca",
    "tls-cert",
    "tls-key",
    "user",
    "password-file",
    "mechanism",
    "token-file",
    "decode",
    "registry",
    "registry-user",
    "registry-password-file",
    "registry-token-file",
    "registry-ca",
];
/// This key and the next are not flags.
pub(super) const DESCRIPTION: &str = "description";
/// The console through which `ottla login` signs the profile in.
pub const LOGIN: &str = "login";

/// Opening and closing quotes, including those that word processors substitute.
const QUOTES: [(char, char); 4] = [
    ('"', '"'),
    ('\'', '\''),
    ('\u{201c}', '\u{201d}'),
    ('\u{2018}', '\u{2019}'),
];

pub(super) type Settings = BTreeMap<&'static str, String>;

pub(super) fn is_path(key: &str) -> bool {
    ![
        "bootstrap",
        "tls",
        "user",
        "mechanism",
        "decode",
        "registry",
        "registry-user",
        DESCRIPTION,
        LOGIN,
    ]
    .contains(&key)
}

/// Returns the canonical key for `name`.
pub(super) fn key(name: &str) -> Result<&'static str> {
    let name = name.trim().trim_start_matches('-').to_lowercase();
    let name = name.replace(['_', '.'], "-");
    let name = match name.as_str() {
        "brokers" | "bootstrap-server" | "bootstrap-servers" => "bootstrap",
        "schema-registry-url" => "registry",
        "basic-auth-user-info" | "bearer-auth-token" | "registry-password" => bail!(
            "a profile does not hold secrets itself: use registry-password-file or \
             registry-token-file, or put this key into the file of command-config"
        ),
        "password" | "pass" | "token" => bail!(
            "a profile does not hold secrets itself: use password-file or token-file, or run `ottla profile set --save-password`"
        ),
        name => name,
    };
    let mut keys = FLAGS.into_iter().chain([DESCRIPTION, LOGIN]);
    keys.find(|key| *key == name).ok_or_else(|| {
        anyhow!(
            "unknown key; the keys are {}, {LOGIN} and {DESCRIPTION}",
            FLAGS.join(", ")
        )
    })
}

/// The value in the form that its flag accepts. An empty value means that the key is not set.
pub(super) fn checked(key: &str, value: &str) -> Result<String> {
    if value.contains(char::is_control) {
        bail!("{key} contains a control character");
    }
    let invalid = |expected: &str| anyhow!("{key} is {value}: {expected}");
    Ok(match key {
        _ if value.is_empty() => String::new(),
        "bootstrap" => joined(&addresses(value).map_err(|expected| invalid(&expected))?),
        "mechanism" => mechanism(value).map_err(invalid)?.name().to_owned(),
        LOGIN => value
            .parse::<ConsoleUrl>()
            .map_err(anyhow::Error::msg)?
            .to_string(),
        "registry" => check_url(value).map(|()| value.to_owned())?,
        "tls" | "decode" => match value.to_lowercase().as_str() {
            "true" | "yes" | "on" | "1" => "true".to_owned(),
            "false" | "no" | "off" | "0" => String::new(),
            _ => return Err(invalid("expected true or false")),
        },
        _ => value.to_owned(),
    })
}

fn lines(text: &str) -> impl Iterator<Item = &str> {
    text.lines().flat_map(|line| line.split('\r'))
}

/// Returns the key of a line and the text after it, or `None` for a blank line or a comment.
fn split(line: &str) -> Result<Option<(&'static str, &str)>> {
    // Joined files have byte-order marks in the middle, and old editors end a file with Ctrl-Z.
    let line = line.trim_matches(|c: char| c.is_whitespace() || ['\u{feff}', '\x1a'].contains(&c));
    if line.is_empty() || line.starts_with(['#', ';']) {
        return Ok(None);
    }
    let Some((name, rest)) = line.split_once(['=', ':']) else {
        bail!("expected KEY = VALUE");
    };
    Ok(Some((key(name)?, rest)))
}

/// Returns the value without its quotes and without a trailing comment.
fn unquoted(text: &str) -> Result<&str> {
    let mut quotes = QUOTES.into_iter();
    let quoted = quotes.find_map(|(open, close)| Some((text.trim().strip_prefix(open)?, close)));
    let Some((rest, close)) = quoted else {
        let mut marks = text.match_indices('#').map(|(at, _)| &text[..at]);
        let before_comment = marks.find(|before| before.ends_with(char::is_whitespace));
        return Ok(before_comment.unwrap_or(text).trim());
    };
    match rest.split_once(close) {
        Some((value, after)) if after.is_empty() || after.trim().starts_with('#') => Ok(value),
        _ => bail!("the quotes must enclose the whole value"),
    }
}

pub(super) fn parse(text: &str) -> Result<Settings> {
    let mut settings = Settings::new();
    let mut add = |line| {
        let Some((key, rest)) = split(line)? else {
            return Ok(());
        };
        let value = checked(key, unquoted(rest)?)?;
        let earlier = settings.insert(key, value.clone());
        if earlier.is_some_and(|earlier| earlier != value) {
            bail!("{key} already has another value: remove one of the two lines");
        }
        Ok(())
    };
    for (number, line) in (1_usize..).zip(lines(text)) {
        add(line).map_err(|error| anyhow!("line {number}: {error}"))?;
    }
    settings.retain(|_, value| !value.is_empty());
    if settings.contains_key("tls-key") && !settings.contains_key("tls-cert") {
        bail!("tls-key needs tls-cert");
    }
    Ok(settings)
}

/// The text with a new value for `key`, or without the key if the value is empty. Other lines stay
/// as they are.
pub(super) fn with(text: &str, key: &str, value: &str) -> Result<String> {
    let is_other = |line: &&str| !matches!(split(line), Ok(Some((found, _))) if found == key);
    let mut lines: Vec<_> = lines(text).filter(is_other).map(str::to_owned).collect();
    if !value.is_empty() {
        let forms = ["", "\"", "'"].map(|quote| format!(" {quote}{value}{quote}"));
        let reads_back = |form: &&String| unquoted(form).is_ok_and(|read| read == value);
        let Some(form) = forms.iter().find(reads_back) else {
            bail!("{key} cannot be saved, because it contains both kinds of quotes");
        };
        lines.push(format!("{key} ={form}"));
    }
    Ok(lines.into_iter().map(|line| line + "\n").collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_profile_is_read_as_people_type_it() {
        let expected = Settings::from([
            ("bootstrap", "a:1,b:9092".to_owned()),
            ("tls", "true".to_owned()),
            ("user", "CORP\\al#1".to_owned()),
        ]);
        for text in [
            "bootstrap = a:1,b\ntls = true\nuser = CORP\\al#1\n",
            "# prod\r\n\r\n  Brokers: a:1, b,  \r\nTLS=Yes\t\r\nuser=CORP\\al#1 # me\r\n\x1a",
            "bootstrap.servers=SSL://a:1,b\rtls=1\ruser='CORP\\al#1' # me\rtls_ca = # none",
            "--bootstrap=\"a:1,b\"\ntls=on\ntls=true\n\u{feff}user\u{a0}= \u{201c}CORP\\al#1\u{201d}",
        ] {
            assert_eq!(parse(text).unwrap(), expected, "{text:?}");
        }
    }

    #[test]
    fn a_line_that_is_not_understood_is_named_and_not_repeated() {
        for (line, reason) in [
            ("hunter2", "expected KEY = VALUE"),
            ("hunter2=x", "unknown key"),
            ("password = hunter2", "--save-password"),
            ("tls = maybe", "true or false"),
            ("bootstrap = a:1 b:2", "HOST:PORT"),
            ("bootstrap = a;b", "HOST:PORT"),
            ("mechanism = GSSAPI", "SCRAM-SHA-512"),
            ("user = b", "already has another value"),
            ("tls-ca = \"a", "quotes"),
        ] {
            let error = parse(&format!("user = a\r\n{line}")).unwrap_err();
            let error = error.to_string();
            assert!(error.starts_with("line 2: "), "{error}");
            assert!(
                error.contains(reason) && !error.contains("hunter2"),
                "{error}"
            );
        }
    }

    #[test]
    fn a_change_keeps_other_lines_and_reads_back() {
        for value in ["plain", "team #1", "#1", " x ", "\"x\"", "it's #1"] {
            let text = with("# mine\r\nDescription: old\r\nuser=a", DESCRIPTION, value).unwrap();
            assert!(text.starts_with("# mine\nuser=a\n"), "{text}");
            assert_eq!(parse(&text).unwrap()[DESCRIPTION], value);
        }
        assert_eq!(with("user=a\ntls=1\n", "user", "").unwrap(), "tls=1\n");
    }
}
