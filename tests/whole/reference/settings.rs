//! Generates the reference of settings.

use ottla_config::keys::broker_keys;
use ottla_config::keys::group_keys::{GROUP_KEYS, GroupKey};
use ottla_config::keys::key::{ConfigKey, Effect, Kind, Valid};
use ottla_config::keys::topic_keys::{TOPIC_KEYS, TopicKey};
use ottla_config::security::tls;
use ottla_config::subscription;

use super::page::{Page, escape, link};

/// Units with their sizes in milliseconds or bytes, from the largest down.
const DURATIONS: &[(i64, &str)] = &[
    (86_400_000, "d"),
    (3_600_000, "h"),
    (60_000, "min"),
    (1000, "s"),
];
const SIZES: &[(i64, &str)] = &[(1 << 30, "GiB"), (1 << 20, "MiB"), (1 << 10, "KiB")];

#[test]
fn the_page_is_current() {
    let node_keys = broker_keys::all();
    let mut page = Page::open("settings.md");
    page.heading(2, "Topic settings");
    for topic in TOPIC_KEYS {
        add(&mut page, &topic.key, &topic_facts(topic));
    }
    page.heading(2, "Group settings");
    for group in GROUP_KEYS {
        add(&mut page, &group.key, &group_facts(group));
    }
    page.heading(2, "Node settings");
    for key in &node_keys {
        add(&mut page, key, &node_facts(key));
    }
    page.heading(2, "Client metrics settings");
    for key in subscription::keys() {
        add(&mut page, key, &own_facts(key));
    }
    page.heading(2, "Settings without effect");
    page.paragraph(
        "ottla accepts these settings of Kafka and does not use them. However, a node refuses to start if one of them names Java code \
         that decides about access, and ottla has no equivalent of that code.",
    );
    let keys = TOPIC_KEYS.iter().map(|it| &it.key).chain(&node_keys);
    let unused = keys.filter(|key| key.effect == Effect::Unused);
    let mut names: Vec<_> = unused.map(|key| key.name).collect();
    names.sort_unstable();
    page.paragraph(&quoted(&names));
    page.assert_current();
}

/// Kafka refuses to create a topic with a setting that it does not know.
#[test]
fn the_file_for_mirrormaker_excludes_every_setting_that_kafka_does_not_know() {
    let page = super::read("docs/works-with.md").replace("\\\n  ", "");
    let list = page
        .lines()
        .find_map(|line| line.strip_prefix("config.properties.exclude="));
    let excluded: Vec<_> = list.unwrap().split(',').collect();
    for topic in TOPIC_KEYS.iter().filter(|it| it.key.is_unknown_to_kafka) {
        assert!(excluded.contains(&topic.key.name), "{}", topic.key.name);
    }
}

#[test]
#[should_panic(expected = "node.id needs a description")]
fn a_setting_without_a_description_is_refused() {
    let mut key = broker_keys::find("node.id").unwrap();
    key.doc = "";
    add(&mut Page::open("settings.md"), &key, &[]);
}

/// Adds the entry of a setting, if the setting has an effect.
fn add(page: &mut Page, key: &ConfigKey, facts: &[String]) {
    if key.effect == Effect::Unused {
        return;
    }
    let is_sentence = key.doc.contains(' ') && key.doc.ends_with('.');
    assert!(is_sentence, "{} needs a description", key.name);
    page.heading(3, key.name);
    page.paragraph(&escape(key.doc));
    let mut facts = facts.to_vec();
    if key.is_unknown_to_kafka {
        facts.push("A request that replaces all settings keeps it.".to_owned());
    }
    page.list(&facts);
}

fn own_facts(key: &ConfigKey) -> Vec<String> {
    vec![format!("Default: {}.", default_of(key)), values_of(key)]
}

fn topic_facts(topic: &TopicKey) -> Vec<String> {
    let Some(last) = topic.synonyms.last() else {
        return own_facts(&topic.key);
    };
    let node_default = broker_keys::find(last.broker).unwrap().default;
    let default = match node_default {
        Some(value) => shown(&topic.key, &last.convert(value)),
        None => "not set".to_owned(),
    };
    let names: Vec<_> = topic.synonyms.iter().map(|it| it.broker).collect();
    vec![
        format!(
            "Default: {default}, unless the node sets `{}`.",
            names.join("` or `")
        ),
        values_of(&topic.key),
    ]
}

fn group_facts(group: &GroupKey) -> Vec<String> {
    let Some(node_key) = broker_keys::find(group.broker) else {
        return own_facts(&group.key);
    };
    let bound = |infix: &str| {
        let name = format!("group.{}", group.key.name.replacen('.', infix, 1));
        broker_keys::find(&name).unwrap()
    };
    let min = bound(".min.");
    let max = bound(".max.");
    vec![
        format!(
            "Default: {}, unless the node sets `{}`.",
            default_of(&node_key),
            node_key.name
        ),
        format!(
            "Values: from {} to {}, unless the node sets `{}` or `{}`.",
            default_of(&min),
            default_of(&max),
            min.name,
            max.name
        ),
    ]
}

fn node_facts(key: &ConfigKey) -> Vec<String> {
    let for_listener = format!("listener.name.NAME.{}", key.name);
    let change = if key.is_dynamic() {
        "Can change at run time.".to_owned()
    } else if tls::store_key(&for_listener).is_some() {
        format!("Can change at run time for one broker, as `{for_listener}`.")
    } else if key.is_stored_only() {
        "Read only at startup. A value that you set at run time is accepted, but never used."
            .to_owned()
    } else {
        "Read only at startup.".to_owned()
    };
    let mut facts = own_facts(key);
    facts.push(change);
    for topic in TOPIC_KEYS {
        if topic.synonyms.iter().any(|it| it.broker == key.name) {
            facts.push(format!("Topic setting: {}.", link(topic.key.name)));
        }
    }
    facts
}

fn default_of(key: &ConfigKey) -> String {
    match key.default {
        Some(value) => shown(key, value),
        None => "not set".to_owned(),
    }
}

/// A value, followed by a more readable form if it has one.
fn shown(key: &ConfigKey, value: &str) -> String {
    if value.is_empty() {
        return "empty".to_owned();
    }
    if [
        "2147483647",
        "9223372036854775807",
        "1.7976931348623157E308",
    ]
    .contains(&value)
    {
        return format!("`{value}` (no limit)");
    }
    match with_unit(key.name, value) {
        Some(readable) => format!("`{value}` ({readable})"),
        None => format!("`{value}`"),
    }
}

fn with_unit(name: &str, value: &str) -> Option<String> {
    let number = value.parse::<i64>().ok().filter(|it| *it > 0)?;
    let (number, units) = match name.rsplit('.').next()? {
        "ms" => (number, DURATIONS),
        "minutes" => (number * 60_000, DURATIONS),
        "hours" => (number * 3_600_000, DURATIONS),
        _ if name.contains("bytes") || name.contains("buffer.size") => (number, SIZES),
        _ => return None,
    };
    let (size, unit) = units.iter().find(|(size, _)| number % size == 0)?;
    Some(format!("{} {unit}", number / size))
}

fn values_of(key: &ConfigKey) -> String {
    let kind = match key.kind {
        Kind::Boolean => "`true` or `false`",
        Kind::String | Kind::Class => "text",
        Kind::Short => "a 16-bit integer",
        Kind::Int => "a 32-bit integer",
        Kind::Long => "a 64-bit integer",
        Kind::Double => "a number",
        Kind::List => "a comma-separated list",
        Kind::Password => "secret text, which is never shown",
    };
    let values = match key.valid {
        Valid::Any | Valid::NonEmpty | Valid::ThrottledReplicas => kind.to_owned(),
        Valid::AtLeast(min) => format!("{kind}, at least {min}"),
        Valid::NotZero => format!("{kind} other than 0"),
        Valid::Between(min, max) => format!("from {min} to {max}"),
        Valid::BetweenOr(min, i64::MAX, other) => format!("at least {min}, or {other}"),
        Valid::BetweenOr(min, max, other) => format!("from {min} to {max}, or {other}"),
        Valid::Ratio => "a fraction from 0 to 1".to_owned(),
        Valid::OneOf(words) | Valid::OneOfAnyCase(words) => format!("one of {}", quoted(words)),
        Valid::ListOf(words) | Valid::SomeOf(words) => format!("{kind} of {}", quoted(words)),
        Valid::OnlyDefault => "only the default".to_owned(),
    };
    format!("Values: {values}.")
}

fn quoted(words: &[&str]) -> String {
    format!("`{}`", words.join("`, `"))
}
