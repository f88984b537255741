//! `ottla consume`: prints records as lines.

mod calls;
mod cursor;
mod decoding;
mod discovery;
mod fetch;
pub mod find;
mod format;
mod group;
pub mod json;
mod ledger;
mod lookup;
mod member;
mod place;
mod position;
mod printer;
mod queue;
mod range;
mod reader;
mod records;
mod session;

use anyhow::{Result, bail};
use ottla_cli_base::decode_flags::DecodeFlags;
use ottla_client::{Client, Isolation, Topics};

use self::decoding::Waiting;
use self::discovery::Discovery;
use self::format::{DIRECTIVES, RecordFormat};
use self::position::StartAt;
use self::printer::{Printer, Style};
use self::range::Range;
use self::reader::Reader;
pub(crate) use self::records::keys_in;
use ottla_cli_base::output::OutputFormat;
use ottla_cli_base::selection::{Internal, matching, partitions};
use ottla_cli_base::{Connect, say};

#[derive(Debug, clap::Args)]
#[command(after_help = format!("Format directives: {DIRECTIVES}. Escapes: \\n \\t \\r \\0 \\xHH \\\\."))]
#[expect(clippy::struct_excessive_bools, reason = "a flag each")]
pub struct Options {
    /// The topics to read
    #[arg(required = true, value_name = "TOPIC")]
    topics: Vec<String>,
    /// Treat each TOPIC as a regular expression that must match the whole name; this includes
    /// topics that are created later, but no internal ones
    #[arg(short, long)]
    regex: bool,
    /// Consume as a member of this group: resume from its committed offsets, share partitions with
    /// other members, and commit the offsets of printed records; on Apache Kafka, this needs
    /// version 4.0 or later
    #[arg(short, long, value_name = "GROUP", conflicts_with = "partition")]
    group: Option<String>,
    /// Consume as a member of this share group: each record goes to one member, and is accepted
    /// once it is printed
    #[arg(long, value_name = "GROUP", conflicts_with_all = ["group", "partition", "offset", "until", "isolation"])]
    queue: Option<String>,
    /// With --queue, print up to 500 waiting records from each broker, release them and stop; this
    /// counts as a delivery, so repeating it can exhaust their delivery limit
    #[arg(long, conflicts_with = "reject")]
    release: bool,
    /// With --queue, reject the printed records instead of accepting them
    #[arg(long)]
    reject: bool,
    /// With --group, print the group's unread records without joining it or committing
    #[arg(long, conflicts_with = "queue")]
    dry_run: bool,
    /// Read only these partitions
    #[arg(short, long, value_name = "N,...", value_delimiter = ',')]
    partition: Vec<i32>,
    /// Where to start: start, end, an offset, +N (after the start), -N (before the end), @TIME
    /// (milliseconds since 1970 or RFC 3339), or a time before now such as -15m [default: end, or
    /// start with --until]
    #[arg(short, long, value_name = "WHERE", allow_hyphen_values = true)]
    offset: Option<StartAt>,
    /// Stop before this position, written as for --offset, or at the current end if that comes
    /// first
    #[arg(
        long,
        value_name = "WHERE",
        allow_hyphen_values = true,
        conflicts_with = "group"
    )]
    until: Option<StartAt>,
    /// Start with the oldest record; the same as --offset start; with --queue, it affects only
    /// partitions that the group has never read, and the group must have no other members
    #[arg(long, conflicts_with = "offset")]
    from_beginning: bool,
    /// Stop after this many records
    #[arg(short = 'n', long, visible_short_alias = 'c', value_name = "N")]
    max_messages: Option<u64>,
    /// The format in which to print each record (see below), or json [default: the value and a
    /// newline]
    #[arg(short, long, value_name = "FORMAT", conflicts_with_all = ["output", "json"])]
    format: Option<RecordFormat>,
    /// Stop at the end offsets that the partitions had when the command started; with --queue, stop
    /// when no record is waiting; with --group, stop after --timeout if no partition is assigned
    #[arg(short, long)]
    exit: bool,
    /// The isolation level; `read_committed` hides the records of open and aborted transactions
    /// [default: `read_uncommitted`]
    #[arg(long, alias = "isolation-level", value_name = "LEVEL")]
    isolation: Option<Isolation>,
    /// Print values, or one JSON object per record
    #[arg(long, value_name = "FORMAT", default_value = "table")]
    output: OutputFormat,
    /// The same as --output json
    #[arg(short = 'J', long)]
    json: bool,
    #[command(flatten)]
    connect: Connect,
    #[command(flatten)]
    decoding: DecodeFlags,
}

pub async fn run(mut options: Options) -> Result<()> {
    if (options.release || options.reject) && options.queue.is_none() {
        bail!("--release and --reject apply only to share groups; add --queue GROUP");
    }
    let mut client = options.connect.client()?;
    let follows_topics = options.regex && !options.exit && options.until.is_none();
    let discovery = follows_topics
        .then(|| Discovery::new(&options.topics, &options.partition))
        .transpose()?;
    if options.regex {
        options.topics = matching(&mut client, &options.topics, Internal::Hidden).await?;
    }
    let topics = Topics::Named {
        names: &options.topics,
        may_create: false,
    };
    let metadata = client.first_metadata(topics).await?;
    let partitions = partitions(&metadata, &options.topics, &options.partition)?;
    let mut printer = options.printer();
    if let Some(location) = options.decoding.location() {
        let registry = location.open(&options.connect)?;
        decoding::warn_of_foreign_ids(&mut client, &registry, &options.topics).await;
        printer.decode_with(Waiting::start(registry)?);
    }
    let skips_stored =
        options.exit && options.offset.is_none() && options.start_at() == StartAt::End;
    if let Some(group) = &options.group
        && !options.dry_run
    {
        group::run(&options, group, client, metadata, discovery, &mut printer).await?;
        if skips_stored && !printer.has_printed() {
            say(&format!(
                "note: group {group} has no unread record for this member; a new group starts at \
                 the end of a topic unless you add --from-beginning, and \
                 `ottla group reset-offsets` moves an existing one"
            ));
        }
        return Ok(());
    }
    if let Some(group) = &options.queue {
        return queue::run(
            &options,
            group,
            client,
            metadata,
            partitions,
            discovery,
            &mut printer,
        )
        .await;
    }
    let range = Range {
        start: options.start_at(),
        until: options
            .until
            .or_else(|| options.exit.then_some(StartAt::End)),
        isolation: options.isolation,
    };
    let mut cursors = range.cursors(&mut client, partitions).await?;
    if let Some(group) = &options.group {
        // A dry run refuses the same start positions as a real member.
        options.reset()?;
        group::resume(&mut client, group, &mut cursors).await?;
    } else if skips_stored {
        say(
            "note: nothing is printed, because reading starts at the end of the topic and --exit \
             stops there; add --from-beginning, or `--offset -10` for the last 10 records of each \
             partition",
        );
    }
    let reader = Reader::new(client, options.level(), metadata, cursors);
    reader.with_discovery(discovery).run(&mut printer).await
}

/// Which records of a topic another command wants.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Extent {
    /// The records that the topic holds now.
    Stored,
    /// The records that are written from now on.
    New,
}

/// A reader of all partitions of a topic.
pub(crate) async fn open(mut client: Client, topic: &str, extent: Extent) -> Result<Reader> {
    let topics = Topics::Named {
        names: &[topic.to_owned()],
        may_create: false,
    };
    let metadata = client.first_metadata(topics).await?;
    let indexes = metadata.existing(topic)?.partitions.keys();
    let partitions = indexes.map(|index| (topic.to_owned(), *index)).collect();
    let (start, until) = match extent {
        Extent::Stored => (StartAt::Start, Some(StartAt::End)),
        Extent::New => (StartAt::End, None),
    };
    let level = Isolation::ReadUncommitted;
    let range = Range {
        start,
        until,
        isolation: Some(level),
    };
    let cursors = range.cursors(&mut client, partitions).await?;
    Ok(Reader::new(client, level, metadata, cursors))
}

impl Options {
    fn printer(&self) -> Printer {
        let word = self.format.as_ref().and_then(RecordFormat::word);
        let is_json = self.json
            || self.output == OutputFormat::Json
            || word.is_some_and(|word| word.eq_ignore_ascii_case(b"json"));
        if word.is_some() && !is_json {
            say(
                "warning: the format has no directive such as %v, so it prints the same word for every record",
            );
        }
        let style = match &self.format {
            _ if is_json => Style::Json,
            Some(format) => Style::Format(format.clone()),
            None => Style::Format(RecordFormat::value_per_line()),
        };
        let mut printer = Printer::new(style, self.max_messages);
        if self.isolation.is_none() {
            printer.warn_of_aborts();
        }
        if !self.decoding.is_chosen() {
            printer.suggest_decoding();
        }
        printer
    }

    fn level(&self) -> Isolation {
        self.isolation.unwrap_or_default()
    }

    fn start_at(&self) -> StartAt {
        match self.offset {
            Some(offset) => offset,
            None if self.from_beginning || self.until.is_some() => StartAt::Start,
            None => StartAt::End,
        }
    }
}
