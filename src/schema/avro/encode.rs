//! Makes an Avro record from JSON.

use indexmap::IndexMap;
use serde_json::{Map, Value};

use super::{Avro, Field, Kind, Logical, Type, tagged};
use crate::digits::Digits;
use crate::limits::Budget;
use crate::varint::{write_length, write_signed};
use crate::{RecordError, scalar};

type Encoded = Result<(), RecordError>;

impl Avro {
    pub(crate) fn encode(
        &self,
        value: &Value,
        digits: &Digits,
        doubt: &mut Option<String>,
    ) -> Result<Vec<u8>, RecordError> {
        self.encode_as(value, digits, false, doubt)
    }

    /// Encodes a value that is in the JSON encoding of Avro's specification, which rounds
    /// floating-point numbers.
    pub(crate) fn encode_standard(
        &self,
        value: &Value,
        digits: &Digits,
    ) -> Result<Vec<u8>, RecordError> {
        self.encode_as(value, digits, true, &mut None)
    }

    fn encode_as(
        &self,
        value: &Value,
        digits: &Digits,
        is_standard: bool,
        doubt: &mut Option<String>,
    ) -> Result<Vec<u8>, RecordError> {
        let mut encoder = Encoder {
            types: &self.types,
            digits,
            out: Vec::new(),
            budget: Budget::default(),
            in_default: false,
            is_standard,
            doubt,
        };
        let root = &self.types[self.root];
        // Confluent's serializers write a record of type `bytes` without its length.
        if matches!(root.kind, Kind::Bytes) {
            return encoder.bytes(root, value);
        }
        encoder.value(self.root, value, 0)?;
        Ok(encoder.out)
    }
}

struct Encoder<'a> {
    types: &'a [Type],
    digits: &'a Digits,
    out: Vec<u8>,
    budget: Budget,
    /// A default has one character for each byte, and its unions are never tagged.
    in_default: bool,
    /// The whole value has its bytes in the form of a default, and its floating-point numbers may
    /// be rounded.
    is_standard: bool,
    /// A warning about the first number that is an unlikely date or time.
    doubt: &'a mut Option<String>,
}

impl Encoder<'_> {
    fn value(&mut self, id: usize, value: &Value, depth: usize) -> Encoded {
        self.budget.value(depth)?;
        let item = &self.types[id];
        match (&item.kind, value) {
            (Kind::Union(branches), _) => return self.union(branches, value, depth + 1),
            (Kind::Record(fields), Value::Object(members)) => {
                return self.record(&item.name, fields, members, depth + 1);
            }
            (Kind::Array(inner), Value::Array(items)) => {
                self.start_block(items.len());
                for (index, item) in items.iter().enumerate() {
                    self.value(*inner, item, depth + 1)
                        .map_err(|error| error.within(&index))?;
                }
            }
            (Kind::Map(inner), Value::Object(members)) => {
                self.start_block(members.len());
                for (key, item) in members {
                    self.budget.spend(key.len())?;
                    self.sized(key.as_bytes());
                    self.value(*inner, item, depth + 1)
                        .map_err(|error| error.within(key))?;
                }
            }
            _ => return self.scalar(item, value),
        }
        // An empty block ends an array or a map.
        self.out.push(0);
        Ok(())
    }

    fn start_block(&mut self, count: usize) {
        if count > 0 {
            write_length(count, &mut self.out);
        }
    }

    fn sized(&mut self, bytes: &[u8]) {
        write_length(bytes.len(), &mut self.out);
        self.out.extend(bytes);
    }

    fn scalar(&mut self, item: &Type, value: &Value) -> Encoded {
        let text = value.as_str().or_else(|| self.digits.text(value));
        self.budget.spend(text.map_or(0, str::len))?;
        let mismatch = || RecordError::expected(&format!("a value of type {}", item.name), value);
        match (&item.kind, value) {
            (Kind::Null, Value::Null) => {}
            (Kind::Boolean, Value::Bool(flag)) => self.out.push((*flag).into()),
            (Kind::Int | Kind::Long, _) => {
                let number = match (item.logical, value) {
                    (Some(Logical::Time(time)), Value::String(text)) => {
                        time.read(text).ok_or_else(|| {
                            RecordError::expected(
                                &format!(
                                    "the form and precision of {:?}",
                                    time.show(1).unwrap_or_default()
                                ),
                                value,
                            )
                        })?
                    }
                    _ => value.as_i64().ok_or_else(mismatch)?,
                };
                if matches!(item.kind, Kind::Int) && i32::try_from(number).is_err() {
                    return Err(mismatch());
                }
                if let Some(Logical::Time(time)) = item.logical
                    && value.is_number()
                    && !self.in_default
                    && self.doubt.is_none()
                {
                    *self.doubt = time.doubt(number);
                }
                write_signed(number, &mut self.out);
            }
            (Kind::Float, Value::Number(number)) if self.in_default || self.is_standard => {
                self.out.extend(
                    number
                        .to_string()
                        .parse::<f32>()
                        .map_err(|_| mismatch())?
                        .to_le_bytes(),
                );
            }
            (Kind::Double, Value::Number(number)) if self.is_standard => {
                let nearest = number.as_f64().ok_or_else(mismatch)?;
                self.out.extend(nearest.to_le_bytes());
            }
            (Kind::Float, _) => self.out.extend(scalar::float(value)?.to_le_bytes()),
            (Kind::Double, _) => self.out.extend(scalar::double(value)?.to_le_bytes()),
            (Kind::String, Value::String(text)) => self.sized(text.as_bytes()),
            (Kind::Enum { symbols, .. }, Value::String(text)) => write_length(
                symbols.get_index_of(text).ok_or_else(mismatch)?,
                &mut self.out,
            ),
            (Kind::Bytes, _) => {
                let bytes = self.bytes(item, value)?;
                self.sized(&bytes);
            }
            (Kind::Fixed(size), _) => match self.bytes(item, value)? {
                bytes if bytes.len() == *size => self.out.extend(bytes),
                _ => {
                    return Err(RecordError::expected(
                        &format!("a value of {size} bytes"),
                        value,
                    ));
                }
            },
            _ => return Err(mismatch()),
        }
        Ok(())
    }

    fn bytes(&mut self, item: &Type, value: &Value) -> Result<Vec<u8>, RecordError> {
        match item.logical {
            _ if self.in_default => character_bytes(value),
            Some(Logical::Decimal {
                precision,
                is_valid,
                ..
            }) if self.is_standard && !value.is_number() => {
                decimal_bytes(value, is_valid.then_some(precision))
            }
            None | Some(Logical::Uuid) if self.is_standard => character_bytes(value),
            Some(Logical::Uuid) => value
                .as_str()
                .and_then(|text| uuid::Uuid::try_parse(text).ok())
                .map(Vec::from)
                .ok_or_else(|| RecordError::expected("a UUID", value)),
            Some(Logical::Decimal {
                precision,
                scale,
                is_valid,
            }) => {
                if !is_valid && let Ok(bytes) = scalar::bytes(value) {
                    if scalar::decimal(value, self.digits, None).is_some() {
                        return Err(RecordError::new(
                            "this string is both a number and base64; write the decimal with a point",
                        ));
                    }
                    return Ok(bytes);
                }
                let size = if let Kind::Fixed(size) = item.kind {
                    size
                } else {
                    0
                };
                self.budget.spend(size.max(scale))?;
                let digits = scalar::decimal(value, self.digits, Some(scale))
                    .filter(|decimal| decimal.precision <= precision)
                    .ok_or_else(|| {
                        RecordError::expected(
                            &format!(
                                "a decimal string with precision {precision} and scale {scale}"
                            ),
                            value,
                        )
                    })?
                    .unscaled;
                let sign = if digits.first() >= Some(&0x80) {
                    0xff
                } else {
                    0
                };
                Ok([vec![sign; size.saturating_sub(digits.len())], digits].concat())
            }
            _ => scalar::bytes(value),
        }
    }

    fn record(
        &mut self,
        record: &str,
        fields: &IndexMap<String, Field>,
        members: &Map<String, Value>,
        depth: usize,
    ) -> Encoded {
        for name in members.keys() {
            self.budget.spend(name.len())?;
            if !fields.contains_key(name) {
                return Err(RecordError::new(format!("{record} has no field {name:?}")));
            }
        }
        for (name, field) in fields {
            match (members.get(name), &field.default) {
                (Some(value), _) => self.value(field.id, value, depth),
                (None, Some(default)) => {
                    let outer = std::mem::replace(&mut self.in_default, true);
                    let result = self.value(field.id, default, depth);
                    self.in_default = outer;
                    result.map_err(|error| error.within(&"(default)"))
                }
                (None, None) => Err(RecordError::new("the field is missing and has no default")),
            }
            .map_err(|error| error.within(name))?;
        }
        Ok(())
    }

    /// Takes the branch that the value names, or else the first one that fits.
    fn union(
        &mut self,
        branches: &IndexMap<String, usize>,
        value: &Value,
        depth: usize,
    ) -> Encoded {
        self.budget.spend(branches.len())?;
        let types = self.types;
        let in_default = self.in_default;
        // A number goes to the branch that keeps most of it, and null is no candidate for other
        // values.
        let rank = |index: usize| match types[branches[index]].kind {
            Kind::Null if !value.is_null() => None,
            _ if in_default => Some(0),
            // Many ordinary words are valid base64.
            Kind::Bytes | Kind::Fixed(_) if takes_base64(&types[branches[index]]) => Some(2),
            Kind::Double => Some(1),
            Kind::Float => Some(2),
            _ => Some(0),
        };
        let plain = (0..3)
            .flat_map(|turn| (0..branches.len()).filter(move |&index| rank(index) == Some(turn)));
        let named = tagged(branches, value).filter(|_| !in_default);
        let start = self.out.len();
        let had_doubt = self.doubt.is_some();
        let mut deepest: Option<RecordError> = None;
        for (index, value) in named.into_iter().chain(plain.map(|index| (index, value))) {
            write_length(index, &mut self.out);
            let Err(error) = self.value(branches[index], value, depth) else {
                return Ok(());
            };
            self.budget.spend(Budget::VALUE_BYTES)?;
            self.out.truncate(start);
            self.doubt.take_if(|_| !had_doubt);
            deepest = deepest
                .filter(|earlier| earlier.depth() >= error.depth())
                .or(Some(error));
        }
        Err(deepest.unwrap_or_else(|| RecordError::expected("a branch of the union", value)))
    }
}

/// Reads a string that has one character for each byte.
fn character_bytes(value: &Value) -> Result<Vec<u8>, RecordError> {
    value
        .as_str()
        .and_then(|text| text.chars().map(|c| u8::try_from(c).ok()).collect())
        .ok_or_else(|| RecordError::expected("bytes", value))
}

/// Reads the bytes of a decimal, unless they are more likely an amount in quotes, or have more
/// digits than `precision`.
fn decimal_bytes(value: &Value, precision: Option<usize>) -> Result<Vec<u8>, RecordError> {
    const ADVICE: &str =
        "a string is read as the decimal's bytes, so write an amount without quotes";
    let bytes = character_bytes(value)?;
    if value.as_str().is_some_and(is_quoted_amount) {
        return Err(RecordError::new(format!(
            "this string looks like an amount: {ADVICE}"
        )));
    }
    let Some(precision) = precision else {
        return Ok(bytes);
    };
    let unscaled = scalar::show_decimal(&bytes, 0);
    let digits = unscaled.as_ref().and_then(Value::as_str);
    if digits.is_none_or(|it| it.trim_start_matches('-').len() > precision) {
        return Err(RecordError::new(format!(
            "the value exceeds the precision {precision}: {ADVICE}"
        )));
    }
    Ok(bytes)
}

/// Whether the text is a number, and so long that fewer than one in a million byte strings of its
/// length are like it.
fn is_quoted_amount(text: &str) -> bool {
    let length_min = if text.contains('.') { 4 } else { 5 };
    let is_digits = |part: &str| !part.is_empty() && part.bytes().all(|it| it.is_ascii_digit());
    let unsigned = text.strip_prefix('-').unwrap_or(text);
    text.len() >= length_min && unsigned.splitn(2, '.').all(is_digits)
}

fn takes_base64(item: &Type) -> bool {
    matches!(
        item.logical,
        None | Some(Logical::Decimal {
            is_valid: false,
            ..
        })
    )
}
