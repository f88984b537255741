//! The names of the fields of a JSON record (pure). Each is recognized once, because the rules for a
//! record ask about its fields dozens of times.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Name {
    Topic,
    Partition,
    Offset,
    LeaderEpoch,
    Timestamp,
    TimestampType,
    Key,
    KeyBase64,
    Value,
    ValueBase64,
    Headers,
    Tstype,
    Ts,
    Broker,
    Payload,
    KeyDecoded,
    KeySchema,
    KeyError,
    ValueDecoded,
    ValueSchema,
    ValueError,
    /// `name`, which only a header has.
    OfHeader,
    Other,
}

/// A set of names.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Names(u32);

impl Name {
    /// The case does not matter, since PowerShell capitalises names.
    pub(super) fn of(spelling: &str) -> Self {
        match spelling {
            "topic" => Self::Topic,
            "partition" => Self::Partition,
            "offset" => Self::Offset,
            "leader_epoch" => Self::LeaderEpoch,
            "timestamp" => Self::Timestamp,
            "timestamp_type" => Self::TimestampType,
            "key" => Self::Key,
            "key_base64" => Self::KeyBase64,
            "value" => Self::Value,
            "value_base64" => Self::ValueBase64,
            "headers" => Self::Headers,
            "tstype" => Self::Tstype,
            "ts" => Self::Ts,
            "broker" => Self::Broker,
            "payload" => Self::Payload,
            "key_decoded" => Self::KeyDecoded,
            "key_schema" => Self::KeySchema,
            "key_error" => Self::KeyError,
            "value_decoded" => Self::ValueDecoded,
            "value_schema" => Self::ValueSchema,
            "value_error" => Self::ValueError,
            "name" => Self::OfHeader,
            _ if spelling.bytes().any(|it| it.is_ascii_uppercase()) => {
                Self::of(&spelling.to_ascii_lowercase())
            }
            _ => Self::Other,
        }
    }
}

impl Names {
    pub(super) const fn of(mut names: &[Name]) -> Self {
        let mut set = Self(0);
        while let [name, rest @ ..] = names {
            set.add(*name);
            names = rest;
        }
        set
    }

    pub(super) const fn add(&mut self, name: Name) {
        self.0 |= 1 << name as u32;
    }

    pub(super) const fn overlaps(self, other: Self) -> bool {
        self.0 & other.0 != 0
    }
}

impl From<Name> for Names {
    fn from(name: Name) -> Self {
        Self::of(&[name])
    }
}
