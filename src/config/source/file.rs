//! Configuration files: `server.properties` as Kafka reads it, or TOML with the same key names.
//!
//! A file may be in UTF-8 or UTF-16, with or without a byte-order mark, or in Windows-1252. That
//! code page includes Latin-1, the encoding of Java's properties files.

mod librdkafka;

use std::borrow::Cow;
use std::io::Read as _;
use std::path::Path;

use encoding_rs::{Encoding, UTF_8, UTF_16BE, UTF_16LE, WINDOWS_1252};
use java_properties::PropertiesIter;

use crate::ConfigError;

/// The size limit of a configuration file. Real configurations are only a few pages long.
const FILE_SIZE_MAX: u64 = 4 << 20;
/// In a node's file, this placeholder stands for the directory of that file. A relative path would
/// be resolved against the working directory instead.
pub const OWN_DIRECTORY: &str = "${config.dir}";

/// The keys and values of the file, in its order.
///
/// # Errors
/// [`ConfigError`] if the file cannot be read or parsed.
pub fn read(path: &Path) -> Result<Vec<(String, String)>, ConfigError> {
    pairs(path, &read_text(path)?)
}

/// Reads a node's file, and replaces [`OWN_DIRECTORY`] in its values.
pub(crate) fn read_node(path: &Path) -> Result<Vec<(String, String)>, ConfigError> {
    let mut pairs = read(path)?;
    for (_, value) in &mut pairs {
        if value.contains(OWN_DIRECTORY) {
            let absolute = std::path::absolute(path).ok();
            let directory = absolute
                .as_deref()
                .and_then(Path::parent)
                .and_then(Path::to_str);
            let directory = directory.ok_or_else(|| {
                syntax(
                    path,
                    "the path of its directory is not valid UTF-8: move the file",
                )
            })?;
            *value = value.replace(OWN_DIRECTORY, directory);
        }
    }
    Ok(pairs)
}

/// Reads a client's file. The settings of librdkafka also appear under the names that the Java
/// client has for them.
///
/// # Errors
/// [`ConfigError`] if the file cannot be read or parsed.
pub fn read_client(path: &Path) -> Result<Vec<(String, String)>, ConfigError> {
    let pairs = pairs(path, &librdkafka::escape_passwords(&read_text(path)?))?;
    Ok(librdkafka::with_java_names(pairs))
}

fn pairs(path: &Path, text: &str) -> Result<Vec<(String, String)>, ConfigError> {
    if path
        .extension()
        .is_some_and(|ending| ending.eq_ignore_ascii_case("toml"))
    {
        toml_pairs(path, text)
    } else {
        properties_pairs(path, text)
    }
}

/// The text of a file with one value, such as a password, without its line end.
pub(crate) fn read_value(path: &Path) -> Result<String, ConfigError> {
    Ok(read_text(path)?.trim_end_matches(['\r', '\n']).to_owned())
}

/// The text of a file, in whichever encoding it was saved.
///
/// # Errors
/// [`ConfigError`] if the file cannot be read or is too large.
pub fn read_text(path: &Path) -> Result<String, ConfigError> {
    let failed = |source| ConfigError::Read {
        path: path.to_owned(),
        source,
    };
    // A pipe or a device has no size to check beforehand.
    let mut bytes = Vec::new();
    let mut file = std::fs::File::open(path)
        .map_err(failed)?
        .take(FILE_SIZE_MAX + 1);
    file.read_to_end(&mut bytes).map_err(failed)?;
    if file.limit() == 0 {
        return Err(syntax(
            path,
            "the file is larger than 4 MiB, which is too many bytes for a configuration; check its path",
        ));
    }
    Ok(text(&bytes).into_owned())
}

fn text(bytes: &[u8]) -> Cow<'_, str> {
    if let Some((encoding, mark_length)) = Encoding::for_bom(bytes) {
        let rest = bytes.get(mark_length..).unwrap_or_default();
        return encoding.decode_without_bom_handling(rest).0;
    }
    // Text contains no zero bytes, except in UTF-16, where every other byte of ASCII text is zero.
    // That identifies UTF-16 from editors that omit the byte-order mark.
    match bytes {
        [0, _, ..] => return UTF_16BE.decode_without_bom_handling(bytes).0,
        [_, 0, ..] => return UTF_16LE.decode_without_bom_handling(bytes).0,
        _ => {}
    }
    match std::str::from_utf8(bytes) {
        Ok(text) => text.into(),
        Err(_) => WINDOWS_1252.decode_without_bom_handling(bytes).0,
    }
}

fn properties_pairs(path: &Path, text: &str) -> Result<Vec<(String, String)>, ConfigError> {
    let mut pairs = Vec::new();
    PropertiesIter::new_with_encoding(text.as_bytes(), UTF_8)
        .read_into(|key, value| pairs.push((key, value)))
        .map_err(|error| syntax(path, &error.to_string()))?;
    Ok(pairs)
}

fn toml_pairs(path: &Path, text: &str) -> Result<Vec<(String, String)>, ConfigError> {
    let table: toml::Table = text
        .parse()
        .map_err(|error: toml::de::Error| syntax(path, error.to_string().trim_end()))?;
    let mut pairs = Vec::new();
    flatten(path, "", &table, &mut pairs)?;
    Ok(pairs)
}

/// Flattens nested tables into dotted keys, so `[log] segment.bytes = 1` becomes
/// `log.segment.bytes=1`.
fn flatten(
    path: &Path,
    prefix: &str,
    table: &toml::Table,
    pairs: &mut Vec<(String, String)>,
) -> Result<(), ConfigError> {
    for (name, value) in table {
        let key = if prefix.is_empty() {
            name.clone()
        } else {
            format!("{prefix}.{name}")
        };
        if let toml::Value::Table(inner) = value {
            flatten(path, &key, inner, pairs)?;
        } else {
            let text = scalar(value)
                .ok_or_else(|| syntax(path, &format!("{key}: not a plain value or list")))?;
            pairs.push((key, text));
        }
    }
    Ok(())
}

fn scalar(value: &toml::Value) -> Option<String> {
    Some(match value {
        toml::Value::String(text) => text.clone(),
        toml::Value::Integer(number) => number.to_string(),
        toml::Value::Float(number) => number.to_string(),
        toml::Value::Boolean(flag) => flag.to_string(),
        toml::Value::Array(items) => items
            .iter()
            .map(scalar)
            .collect::<Option<Vec<_>>>()?
            .join(","),
        toml::Value::Datetime(_) | toml::Value::Table(_) => return None,
    })
}

pub(crate) fn syntax(path: &Path, reason: &str) -> ConfigError {
    ConfigError::Syntax {
        path: path.to_owned(),
        reason: reason.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read_as(name: &str, text: impl AsRef<[u8]>) -> Result<Vec<(String, String)>, ConfigError> {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join(name);
        std::fs::write(&path, text).unwrap();
        let mut pairs = read(&path)?;
        pairs.sort();
        Ok(pairs)
    }

    #[test]
    fn both_formats_give_the_same_pairs() {
        let properties = "# a comment\nlog.dirs = /a,/b\nnode.id:3\nlog.segment.bytes=1048576\n";
        let toml = "log.dirs = ['/a', '/b']\nnode.id = 3\n[log.segment]\nbytes = 1048576\n";
        let pairs = read_as("server.properties", properties).unwrap();
        assert_eq!(pairs.len(), 3);
        assert_eq!(pairs, read_as("ottla.toml", toml).unwrap());
    }

    #[test]
    fn a_file_is_read_however_it_was_saved() {
        for (name, text) in [
            (
                "server.properties",
                "broker.rack=Z\u{fc}rich\r\nnode.id=3\r\n",
            ),
            (
                "ottla.toml",
                "broker.rack = 'Z\u{fc}rich'\r\nnode.id = 3\r\n",
            ),
        ] {
            let marked = format!("\u{feff}{text}");
            let utf16 = |bytes: fn(u16) -> [u8; 2]| marked.encode_utf16().flat_map(bytes).collect();
            let unmarked =
                |bytes: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(bytes).collect();
            let saved: [Vec<u8>; 7] = [
                unmarked(u16::to_le_bytes),
                unmarked(u16::to_be_bytes),
                text.into(),
                marked.clone().into(),
                utf16(u16::to_le_bytes),
                utf16(u16::to_be_bytes),
                WINDOWS_1252.encode(text).0.into(),
            ];
            for bytes in saved {
                let pairs = read_as(name, &bytes).unwrap();
                assert_eq!(pairs[0].1, "Z\u{fc}rich", "{name} {bytes:?}");
                assert_eq!(pairs[1], ("node.id".to_owned(), "3".to_owned()));
            }
        }
    }

    #[test]
    fn a_broken_file_says_where() {
        let error = read_as("ottla.toml", "node.id = \n")
            .unwrap_err()
            .to_string();
        assert!(
            error.contains("ottla.toml") && error.contains("line 1"),
            "{error}"
        );
        assert!(read_as("x.properties", "a=\\u12").is_err());
        assert!(matches!(
            read(Path::new("/nonexistent/x")),
            Err(ConfigError::Read { .. })
        ));
    }
}
