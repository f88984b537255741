//! The operations of a share group's members, as a history holds them (pure).

use crate::history::{ACKNOWLEDGE, Action, BORROW, DEAD_LETTERS, Datum, Key, Name, Offset, Value};

/// The types of acknowledgement, with Kafka's codes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Acknowledgement {
    Accept = 1,
    Release = 2,
    Reject = 3,
    Renew = 4,
}

/// The records that one fetch has acquired.
#[derive(Clone, Debug)]
pub(crate) struct Loan {
    pub(crate) key: Key,
    /// The leader epoch, if the node named the same one before and after the fetch.
    pub(crate) epoch: Option<u64>,
    pub(crate) records: Vec<Lent>,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Lent {
    pub(crate) offset: Offset,
    pub(crate) value: Value,
    pub(crate) delivery_count: u64,
}

#[derive(Clone, Debug)]
pub(crate) enum Operation {
    /// A fetch, which has its loan once it has succeeded.
    Borrow(Option<Loan>),
    /// It fails only if the session is alive and the member does not hold the records.
    Acknowledge(Key, Vec<(Offset, Acknowledgement)>),
    /// The contents of the dead-letter topic at the end of the run.
    DeadLetters(Vec<Value>),
}

impl Operation {
    pub(crate) fn action(&self) -> Action {
        let int = |number: u64| Datum::Int(number.cast_signed());
        let (name, items) = match self {
            Self::Borrow(None) => (BORROW, Vec::new()),
            Self::Borrow(Some(Loan {
                key,
                epoch,
                records,
            })) => {
                let records = records.iter().map(|one| {
                    Datum::of_naturals([
                        one.offset.0,
                        one.value.0.cast_unsigned(),
                        one.delivery_count,
                    ])
                });
                (
                    BORROW,
                    vec![
                        int(key.0),
                        epoch.map_or(Datum::Nil, int),
                        Datum::Vector(records.collect()),
                    ],
                )
            }
            Self::Acknowledge(key, all) => {
                let all = all
                    .iter()
                    .map(|(offset, kind)| Datum::of_naturals([offset.0, *kind as u64]));
                (ACKNOWLEDGE, vec![int(key.0), Datum::Vector(all.collect())])
            }
            Self::DeadLetters(values) => (
                DEAD_LETTERS,
                values.iter().map(|value| Datum::Int(value.0)).collect(),
            ),
        };
        Action::Other(Name::literal(name), Datum::Vector(items))
    }

    /// `None` if the action belongs to another workload.
    pub(crate) fn of(action: &Action) -> Option<Self> {
        let Action::Other(name, datum) = action else {
            return None;
        };
        Some(match (name.as_str(), datum.items()) {
            (BORROW, []) => Self::Borrow(None),
            (BORROW, [key, epoch, records]) => Self::Borrow(Some(Loan {
                key: Key(key.natural()?),
                epoch: epoch.natural(),
                records: records.items().iter().map(lent).collect::<Option<_>>()?,
            })),
            (ACKNOWLEDGE, [key, all]) => Self::Acknowledge(
                Key(key.natural()?),
                all.items()
                    .iter()
                    .map(acknowledgement)
                    .collect::<Option<_>>()?,
            ),
            (DEAD_LETTERS, values) => {
                let values = values
                    .iter()
                    .map(|value| Some(Value(value.natural()?.cast_signed())));
                Self::DeadLetters(values.collect::<Option<_>>()?)
            }
            _ => return None,
        })
    }
}

fn lent(datum: &Datum) -> Option<Lent> {
    let [offset, value, delivery_count] = datum.naturals()?;
    Some(Lent {
        offset: Offset(offset),
        value: Value(value.cast_signed()),
        delivery_count,
    })
}

fn acknowledgement(datum: &Datum) -> Option<(Offset, Acknowledgement)> {
    use Acknowledgement::{Accept, Reject, Release, Renew};
    let [offset, code] = datum.naturals()?;
    let kind = [Accept, Release, Reject, Renew]
        .into_iter()
        .find(|kind| *kind as u64 == code)?;
    Some((Offset(offset), kind))
}
