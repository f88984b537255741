//! A condition on a field or a header. It tracks how close the records came to matching, so that a
//! search can point out a typo.

use std::str::FromStr;

use ottla_cli_base::value::KeyValue;
use serde_json::Value;

use super::comparison::{Comparison, Literal};
use super::path::Path;

/// How close a record comes to a condition, from the furthest to the closest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Outcome {
    Absent,
    Incomparable,
    Unmet,
    /// The text explains why the record does not match.
    NearlyMet(&'static str),
    Met,
}

impl Outcome {
    /// One value that meets the comparison is enough.
    fn of(verdicts: impl Iterator<Item = Option<bool>>) -> Self {
        let outcomes = verdicts.map(|verdict| match verdict {
            None => Self::Incomparable,
            Some(false) => Self::Unmet,
            Some(true) => Self::Met,
        });
        outcomes.max().unwrap_or(Self::Absent)
    }

    /// Explains why the condition on `subject` may not mean what the user thinks, if this was its
    /// closest outcome.
    fn doubt(self, subject: &str, comparison: Option<&Comparison>) -> Option<String> {
        match (self, comparison) {
            (Self::Absent, _) => Some(format!("no searched record has the {subject}")),
            (Self::Incomparable, Some(Comparison::Time(..))) => Some(format!(
                "no searched record has a date, a timestamp or milliseconds since 1970 in the {subject}"
            )),
            (Self::Incomparable, _) => {
                Some(format!("no searched record has a number in the {subject}"))
            }
            (Self::NearlyMet(reason), _) => {
                Some(format!("in some records, the {subject} {reason}"))
            }
            (Self::Met, Some(Comparison::Equal(_))) => None,
            _ => Some(format!(
                "the {subject} was compared with the plain text `{}`; the operators are = != < <= > >=, \
                 there are no patterns, and each condition needs a flag of its own",
                comparison?.doubtful_text()?
            )),
        }
    }
}

/// `--field`
#[derive(Clone, Debug)]
pub(super) struct FieldCondition {
    name: String,
    path: Path,
    comparison: Comparison,
    /// The text before and after the first `=`. A field may really be called `items[0]`, and its
    /// value may start with `=`.
    verbatim: Option<(Path, Literal)>,
    /// Why the text is valid only if a record has a field of exactly that name, such as `a->b`.
    syntax_error: Option<String>,
    closest: Option<Outcome>,
}

impl FromStr for FieldCondition {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        Self::parse(text).or_else(|error| {
            let Ok(KeyValue { key, value }) = text.parse::<KeyValue>() else {
                return Err(error);
            };
            Ok(Self {
                path: Path::literal(&key),
                name: key,
                comparison: Comparison::Equal(Literal::new(&value)),
                verbatim: None,
                syntax_error: Some(format!("invalid condition `{text}`: {error}")),
                closest: None,
            })
        })
    }
}

impl FieldCondition {
    fn parse(text: &str) -> Result<Self, String> {
        let split = Comparison::split(text)?.filter(|(name, _)| !name.is_empty());
        let (name, comparison) = split.ok_or(
            "expected a path, one of = != < <= > >= and a value, such as 'total>=100'; a shell \
             needs the quotes",
        )?;
        let verbatim = text.split_once('=');
        Ok(Self {
            name: name.to_owned(),
            path: Path::parse(name)?,
            comparison,
            verbatim: verbatim
                .map(|(path, value)| (Path::literal(path.trim()), Literal::new(value))),
            syntax_error: None,
            closest: None,
        })
    }

    pub(super) fn refusal(&self) -> Option<&str> {
        let has_field = self.closest > Some(Outcome::Absent);
        self.syntax_error.as_deref().filter(|_| !has_field)
    }

    /// Whether this member of a record's value can affect the outcome.
    pub(super) fn may_read(&self, member: &str) -> bool {
        let verbatim = self.verbatim.as_ref();
        self.path.may_enter(member) || verbatim.is_some_and(|(path, _)| path.may_enter(member))
    }

    /// Checks a record's value, which is `None` if it is not JSON. `decimals` names the fields
    /// whose strings are numbers.
    pub(super) fn check(&mut self, json: Option<&Value>, decimals: &[String]) -> bool {
        let outcome = json.map_or(Outcome::Absent, |json| self.judge(json, decimals));
        self.closest = self.closest.max(Some(outcome));
        outcome == Outcome::Met
    }

    fn judge(&self, json: &Value, decimals: &[String]) -> Outcome {
        let is_decimal = self.path.mentions(decimals);
        let values = self.path.follow(json);
        let mut outcome = Outcome::of(
            values
                .iter()
                .map(|found| self.comparison.holds_for(found, is_decimal)),
        );
        if let Some(reason) = values
            .iter()
            .find_map(|found| self.comparison.near_miss(found))
        {
            outcome = outcome.max(Outcome::NearlyMet(reason));
        }
        let Some((path, wanted)) = &self.verbatim else {
            return outcome;
        };
        let values = path.follow(json).into_iter();
        outcome.max(Outcome::of(values.map(|found| Some(wanted.equals(found)))))
    }

    pub(super) fn doubt(&self) -> Option<String> {
        self.closest?
            .doubt(&format!("field `{}`", self.name), Some(&self.comparison))
    }
}

/// `--header`
#[derive(Clone, Debug)]
pub(super) struct HeaderCondition {
    name: String,
    /// `None` if any value will do.
    comparison: Option<Comparison>,
    closest: Option<Outcome>,
}

impl FromStr for HeaderCondition {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (name, comparison) = Comparison::split(text)?.unzip();
        let name = name.unwrap_or(text);
        if name.is_empty() {
            return Err(
                "expected the name of a header, or a condition such as source=shop".to_owned(),
            );
        }
        Ok(Self {
            name: name.to_owned(),
            comparison,
            closest: None,
        })
    }
}

impl HeaderCondition {
    pub(super) fn check(&mut self, headers: &[(&[u8], Option<&[u8]>)]) -> bool {
        let named = headers
            .iter()
            .filter(|(name, _)| *name == self.name.as_bytes());
        let outcome = Outcome::of(named.map(|(_, value)| match &self.comparison {
            Some(comparison) => {
                comparison.holds_for(&Value::from(value.map(String::from_utf8_lossy)), false)
            }
            None => Some(true),
        }));
        self.closest = self.closest.max(Some(outcome));
        outcome == Outcome::Met
    }

    pub(super) fn doubt(&self) -> Option<String> {
        self.closest?
            .doubt(&format!("header `{}`", self.name), self.comparison.as_ref())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns whether a sample order meets the condition, and the condition's warning, if any.
    fn judge(text: &str) -> (bool, Option<String>) {
        let order = serde_json::json!({
            "user": {"id": 7}, "items": [{"name": "tea"}, {"name": "rum"}], "total": 150, "status": "PAID",
            "price": "1250.50", "version": "1.10", "id": 9_007_199_254_740_993_u64,
            "at": "2026-01-31T08:00:00.0005Z", "ms": 1_769_846_400_000_u64,
            "a.b": {"c": 1}, "a<b": 1, "kg[0]": 2, "$type": "x", "cell": "=SUM", "a/b": 3, "tags": ["x"], "ok": true,
        });
        let mut condition: FieldCondition = text.parse().unwrap();
        let is_met = condition.check(Some(&order), &["price".to_owned()]);
        assert_eq!(condition.refusal(), None);
        (is_met, condition.doubt())
    }

    #[test]
    fn paths_and_operators_have_their_usual_meanings() {
        let met = ".user.id=7; $.user.id=7; $['user'][\"id\"]=7; /user/id=7; /a~1b=3; *.id=7; \
            items[0].name=tea; .items[].name=rum; items[*].name!=tea; items[-1].name=rum; \
            status==PAID; status = 'PAID'; .status == \"PAID\"; status!=NEW; total>=150; total<1e3; \
            id>9007199254740992; price=1250.5; price>999; at>2026-01-31T09:00:00+01:00; \
            ms<2026-02-01; a.b.c=1; ['a<b']=1; a<b=1; kg[0]=2; $type=x; cell==SUM";
        for text in met.split("; ") {
            assert_eq!(judge(text), (true, None), "{text}");
        }
        let unmet = "items[1].name=tea; status!=PAID; status= PAID; total>150; total<=149.99; \
            price!=1250.5; version=1.1; at<2026-01-31";
        for text in unmet.split("; ") {
            assert_eq!(judge(text), (false, None), "{text}");
        }
    }

    #[test]
    fn a_condition_that_cannot_be_met_is_explained() {
        for (text, words) in [
            ("totl!=1", "has the field `totl`"),
            ("items[-3].name=tea", "has the field"),
            ("status>1", "a number"),
            ("total>2026-01-31", "a date"),
            ("total=>100", "plain text `>100`"),
            ("status=PA*", "plain text"),
            ("status=PAID,total=150", "a flag of its own"),
            ("tags=x", "add `[*]`"),
            ("ok=True", "lower case"),
            ("status=paid", "only in case"),
        ] {
            let (is_met, doubt) = judge(text);
            assert!(!is_met && doubt.unwrap().contains(words), "{text}");
        }
    }

    #[test]
    fn other_syntax_is_refused() {
        let refused =
            "total; =1; a>b; a>1,000; a<>1; a>1 && a<5; $..id=7; a[0=1; a[1:2]=1; a[?(@.b==1)]";
        for text in refused.split("; ") {
            let condition = text.parse::<FieldCondition>().ok();
            assert!(condition.is_none_or(|it| it.refusal().is_some()), "{text}");
        }
    }
}
