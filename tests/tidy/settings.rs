//! The tables of settings tell the truth about which settings ottla reads.
//!
//! The dead-code lint reports a private constant that nothing reads. These tests cover what it
//! cannot see: public constants, and settings that are declared unused.

use std::collections::BTreeSet;

use ottla_config::keys::key::Effect;
use ottla_config::keys::{broker_keys, topic_keys};

use super::{assert_none, is_test_file, production_part, sources};

/// The files that name settings without acting on a node's values.
const NOT_READERS: &[&str] = &[
    // It only refuses values.
    "src/config/security/classes.rs",
    // These read a client's properties, some of which have the names of a broker's.
    "src/cli-base/credentials.rs",
    "src/config/source/file/librdkafka.rs",
    "src/config/security/sasl/token_login.rs",
];

fn is_table(path: &str) -> bool {
    path.starts_with("src/config/") && path.ends_with("_keys.rs")
}

fn constant_of(setting: &str) -> String {
    setting.to_ascii_uppercase().replace('.', "_")
}

/// The production code of the files below `src` whose paths `is_wanted` accepts.
fn code(is_wanted: impl Fn(&str) -> bool) -> String {
    let sources = sources(&["src"]);
    let wanted = sources
        .iter()
        .filter(|(path, _)| is_wanted(path) && !is_test_file(path));
    wanted.map(|(_, text)| production_part(text)).collect()
}

/// The last two segments of each path in `code`, such as `broker_keys` and `NODE_ID`.
fn paths(code: &str) -> BTreeSet<(&str, &str)> {
    let mut found = BTreeSet::new();
    for path in code.split(|c: char| !c.is_ascii_alphanumeric() && c != '_' && c != ':') {
        let mut segments = path.rsplit("::");
        if let Some(item) = segments.next()
            && let Some(module) = segments.next()
        {
            found.insert((module, item));
        }
    }
    found
}

/// One row of a `keys!` table.
struct Row {
    /// The module through which other crates reach the constant, if it is public.
    public_module: Option<&'static str>,
    constant: String,
    /// The setting's name, unless another crate defines it.
    setting: Option<String>,
}

fn rows() -> Vec<Row> {
    let mut rows = Vec::new();
    for (path, text) in sources(&["src/config"]) {
        if !is_table(&path) {
            continue;
        }
        let module = match path.as_str() {
            "src/config/keys/topic_keys.rs" => "topic_keys",
            "src/config/keys/group_keys.rs" => "group_keys",
            _ => "broker_keys",
        };
        let words: Vec<&str> = text.split_whitespace().collect();
        for window in words.windows(4) {
            if let [visibility @ ("pub" | "pub(crate)"), constant, "=", call] = *window {
                rows.push(Row {
                    public_module: (visibility == "pub").then_some(module),
                    constant: constant.to_owned(),
                    setting: call.split('"').nth(1).map(str::to_owned),
                });
            }
        }
    }
    assert!(rows.len() > 200, "the rows of the tables were not found");
    rows
}

#[test]
fn constants_are_named_after_their_settings() {
    let mut found = Vec::new();
    for row in rows() {
        if let Some(setting) = row.setting
            && row.constant != constant_of(&setting)
        {
            found.push(format!("{}: declares {setting}", row.constant));
        }
    }
    assert_none("constants with the name of another setting", &found);
}

#[test]
fn constants_are_public_only_if_another_crate_reads_them() {
    let code = code(|path| !path.starts_with("src/config/"));
    let paths = paths(&code);
    let mut found = Vec::new();
    for row in rows() {
        if let Some(module) = row.public_module
            && !paths.contains(&(module, row.constant.as_str()))
        {
            found.push(format!("{module}::{}", row.constant));
        }
    }
    assert_none("public constants that no other crate reads", &found);
}

/// A node said of `security.inter.broker.protocol` that it has no effect, and chose the listener
/// between brokers by it.
#[test]
fn settings_are_called_used_if_somebody_reads_them() {
    let code = code(|path| !is_table(path) && !NOT_READERS.contains(&path));
    let paths = paths(&code);
    let mut found = Vec::new();
    for key in broker_keys::all() {
        if key.effect == Effect::Used {
            continue;
        }
        let constant = constant_of(key.name);
        let is_read_by_name = code.contains(&format!("\"{}\"", key.name));
        let is_read_by_constant = paths
            .iter()
            .any(|(module, item)| module.ends_with("_keys") && *item == constant);
        if is_read_by_name || is_read_by_constant {
            found.push(format!("{}: called unused", key.name));
        }
    }
    assert_none("settings tell the truth", &found);
}

#[test]
fn the_default_of_a_topic_setting_is_used_if_that_setting_is() {
    for topic in topic_keys::TOPIC_KEYS {
        for synonym in topic.synonyms {
            let broker = broker_keys::find(synonym.broker).unwrap();
            assert_eq!(broker.effect, topic.key.effect, "{}", broker.name);
        }
    }
}
