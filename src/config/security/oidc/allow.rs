//! Reads `oidc.allow`. Pure.

const EXPECTED: &str = "write CLAIM=VALUE pairs with exact values, such as groups=kafka,hd=example.com, or only * for everybody \
    whom the provider knows";

/// Who may sign in.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Allow {
    Everybody,
    /// Whoever has one of these claims with its value.
    Matching(Vec<(String, String)>),
}

impl Allow {
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        if text == "*" {
            return Ok(Self::Everybody);
        }
        let mut pairs = Vec::new();
        let mut rest = Some(text);
        while let Some(pair) = rest {
            let (claim, after) = pair.split_once('=').ok_or(EXPECTED)?;
            let (claim, after) = (claim.trim(), after.trim_start());
            let value;
            (value, rest) = match after.strip_prefix('"') {
                Some(quoted) => quoted_value(quoted)?,
                None => plain_value(claim, after)?,
            };
            if claim.is_empty() || claim.contains([',', '"']) || ["", "*"].contains(&value) {
                return Err(EXPECTED.to_owned());
            }
            pairs.push((claim.to_owned(), value.to_owned()));
        }
        Ok(Self::Matching(pairs))
    }
}

/// The value that ends at the next quote, and the pairs after it.
fn quoted_value(text: &str) -> Result<(&str, Option<&str>), String> {
    let (value, after) = text.split_once('"').ok_or("a closing quote is missing")?;
    match after.trim() {
        "" => Ok((value, None)),
        after => {
            let pairs = after.strip_prefix(',');
            Ok((
                value,
                Some(pairs.ok_or("put a comma after a closing quote")?),
            ))
        }
    }
}

/// The value that ends at the next comma, and the pairs after it.
fn plain_value<'a>(claim: &str, text: &'a str) -> Result<(&'a str, Option<&'a str>), String> {
    let Some((value, pairs)) = text.split_once(',') else {
        return Ok((text.trim_end(), None));
    };
    // The rest of such a name would be a pair of its own, and could admit strangers.
    if value.trim_end().trim_end_matches('=').contains('=') {
        return Err(format!(
            "{value} looks like the beginning of a directory's name, which a comma would split: put the whole name in double \
             quotes, as in {claim}=\"CN=kafka,OU=Groups,DC=example\""
        ));
    }
    Ok((value.trim_end(), Some(pairs)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_with_commas_needs_quotes() {
        for (text, expected) in [
            ("a=b , c = d e", &[("a", "b"), ("c", "d e")][..]),
            ("a=YQ==,b=c=d", &[("a", "YQ=="), ("b", "c=d")]),
            (r#"g="CN=a\, b,O=c""#, &[("g", r"CN=a\, b,O=c")]),
            (r#"g = "a,b" , h="c""#, &[("g", "a,b"), ("h", "c")]),
        ] {
            let pairs = expected.iter().map(|it| (it.0.into(), it.1.into()));
            assert_eq!(Allow::parse(text), Ok(Allow::Matching(pairs.collect())));
        }
        for (text, cause) in [
            ("groups=cn=kafka,o=example", "groups=\"CN="),
            ("hd=a,groups='CN=kafka,OU=b'", "double quotes"),
            (r"groups=CN=kafka\,OU=b", "double quotes"),
            (r#""groups=CN=kafka,OU=b""#, "double quotes"),
            (r#""groups=kafka""#, "CLAIM=VALUE"),
            (r#"groups="a,o=b"#, "closing quote is missing"),
            (r#"groups="a" o=b"#, "comma after"),
            (r#"groups="*""#, "exact values"),
            ("groups=a,b", "CLAIM=VALUE"),
            ("groups=a,b,c=d", "CLAIM=VALUE"),
            ("groups=a,", "CLAIM=VALUE"),
        ] {
            let error = Allow::parse(text).unwrap_err();
            assert!(error.contains(cause), "{text}: {error}");
        }
    }
}
