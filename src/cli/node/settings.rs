//! `ottla node config`: the settings that a node would start with, and where each comes from.
//! Nothing is started.

use std::io::{self, Write};

use anyhow::Result;
use ottla_cli_base::output::{OutputFormat, Report, Table, print};
use serde::Serialize;

use super::{Start, dormant};

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    #[command(flatten)]
    start: Start,
    /// Print a table or JSON
    #[arg(long, value_name = "FORMAT", default_value = "table")]
    output: OutputFormat,
    /// The same as --output json
    #[arg(long, conflicts_with = "output")]
    json: bool,
}

#[derive(Debug, Serialize)]
struct Settings {
    settings: Vec<Setting>,
    /// What the node would log about its configuration, and which settings belong to features that
    /// are off.
    notes: Vec<String>,
}

#[derive(Debug, Serialize)]
struct Setting {
    key: String,
    /// Null for a value that is or may be a secret.
    value: Option<String>,
    /// The flag, variable or file that supplied the effective value.
    from: String,
    /// Whether ottla acts on it.
    used: bool,
}

pub(super) fn run(options: &Options) -> Result<()> {
    let config = options.start.load()?;
    let settings = config.values.iter().map(|(key, value)| Setting {
        key: key.to_owned(),
        value: (!config.values.is_secret(key)).then(|| value.text.clone()),
        from: value.origin.to_string(),
        used: config.is_used(key) && dormant::reason(&config, key).is_none(),
    });
    let notes = config
        .values
        .ineffective()
        .into_iter()
        .map(|it| match it.cure {
            Some(cure) => format!("{}; {cure}", it.message),
            None => it.message,
        });
    let mut notes: Vec<_> = notes.chain(config.warnings()).collect();
    notes.extend(dormant::notes(&config, &notes));
    let settings = Settings {
        settings: settings.collect(),
        notes,
    };
    let format = options.output.or_json(options.json);
    print(&settings, format)?;
    if format == OutputFormat::Table {
        for note in &settings.notes {
            ottla_cli_base::say(&format!("note: {note}"));
        }
    }
    Ok(())
}

impl Report for Settings {
    fn write_table(&self, out: &mut dyn Write) -> io::Result<()> {
        let mut table = Table::new(&["KEY", "VALUE", "USED", "FROM"]);
        for one in &self.settings {
            let value = one.value.as_deref().unwrap_or("(hidden)");
            let used = if one.used { "yes" } else { "no" };
            table.row([&one.key, &value, &used, &one.from]);
        }
        table.write(out)
    }
}
