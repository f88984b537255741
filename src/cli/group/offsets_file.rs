//! Reads a file of offsets, however an editor or a spreadsheet has saved it.
//!
//! - Without a header, the columns are those of Kafka's tool: `topic,partition,offset`, with or
//!   without a group in front.
//! - A line that may hold an offset is never skipped, and a number that can be read in two ways is
//!   refused.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context as _, Result, bail, ensure};
use ottla_cli_base::input_file;
use ottla_platform::collect::CollectTree as _;
use ottla_telemetry::listing::listed;

use super::export::Export;

/// Each takes a few hundred bytes of memory, however short its line is.
const ROWS_MAX: usize = 500_000;
const LINE_BYTES_MAX: usize = 64 << 10;
const SEPARATORS: [char; 4] = [',', ';', '\t', '|'];
const EXPECTED: &str = "expected TOPIC,PARTITION,OFFSET or GROUP,TOPIC,PARTITION,OFFSET";

#[derive(Debug, Default)]
pub(super) struct OffsetsFile {
    pub(super) offsets: BTreeMap<(String, i32), i64>,
    /// Notes for the user about how the file was interpreted.
    pub(super) remarks: Vec<String>,
}

struct Row {
    /// Such as `line 3`.
    place: String,
    group: Option<String>,
    partition: (String, i32),
    offset: i64,
}

/// The positions of the fields in a line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Columns {
    group: Option<usize>,
    topic: usize,
    partition: usize,
    offset: usize,
    count: usize,
}

/// The offsets that are meant for `group`: its own if the file has several groups, and otherwise
/// all.
pub(super) fn parse(bytes: &[u8], group: &str) -> Result<OffsetsFile> {
    // A byte-order mark selects UTF-16, which PowerShell writes.
    let (text, _, _) = encoding_rs::UTF_8.decode(bytes);
    ensure!(
        !text.contains('\0'),
        "it is not a text file: save it as CSV in UTF-8"
    );
    let mut file = OffsetsFile::default();
    let mut rows = if input_file::is_json(&text) {
        json_rows(&text)?
    } else {
        text_rows(&text, &mut file.remarks)?
    };
    ensure!(!rows.is_empty(), "it contains no offsets; {EXPECTED}");
    let groups: BTreeSet<_> = rows
        .iter()
        .filter_map(|row| row.group.clone())
        .collect_tree();
    let (own, others): (Vec<_>, Vec<_>) = groups.into_iter().partition(|name| name == group);
    match (own.is_empty(), others.as_slice()) {
        (_, []) => {}
        (true, [other]) => file.remarks.push(format!(
            "the offsets of group {other} are used for group {group}"
        )),
        (true, _) => bail!(
            "it has offsets of several groups ({}), but none of {group}",
            listed(&others)
        ),
        (false, _) => {
            rows.retain(|row| row.group.as_deref() == Some(group));
            let remark = format!(
                "the offsets of other groups are skipped: {}",
                listed(&others)
            );
            file.remarks.push(remark);
        }
    }
    for row in rows {
        let (topic, partition) = &row.partition;
        let place = &row.place;
        let offset = row.offset;
        ensure!(
            *partition >= 0 && offset >= 0,
            "{place}: a partition or an offset cannot be negative"
        );
        if let Some(earlier) = file.offsets.insert(row.partition.clone(), offset) {
            ensure!(
                earlier == offset,
                "{place}: {topic}-{partition} has two offsets, {earlier} and {offset}: remove one"
            );
        }
    }
    Ok(file)
}

fn json_rows(text: &str) -> Result<Vec<Row>> {
    let Export { group, offsets } = input_file::json(text)
        .context("it is not the JSON that `ottla group export-offsets --json` prints")?;
    let rows = offsets.into_iter().zip(1_usize..).map(|(one, number)| Row {
        place: format!("entry {number}"),
        group: group.clone(),
        partition: (one.topic, one.partition),
        offset: one.offset,
    });
    Ok(rows.collect())
}

fn text_rows(text: &str, remarks: &mut Vec<String>) -> Result<Vec<Row>> {
    let text = text.replace("\r\n", "\n");
    // A file that was put together from several may have a byte-order mark in any line.
    let lines = text
        .split(['\n', '\r'])
        .map(|line| line.trim_start_matches('\u{feff}'));
    let lines = lines.zip(1_usize..).filter(|(line, _)| !is_comment(line));
    let mut columns = None;
    let mut rows = Vec::new();
    for (line, number) in lines {
        ensure!(
            number <= ROWS_MAX,
            "it has more than {ROWS_MAX} lines: split it"
        );
        let place = format!("line {number}");
        ensure!(
            line.len() <= LINE_BYTES_MAX,
            "{place} is too long; {EXPECTED}"
        );
        let fields = &fields(line);
        let quotes = line.matches('"').count();
        ensure!(quotes.is_multiple_of(2), "{place}: a quote is not closed");
        if fields.is_empty() {
            continue;
        }
        if let Some(header) = Columns::of_header(fields).with_context(|| place.clone())? {
            columns = Some(header);
        } else if columns.is_none() && is_title(fields) {
            remarks.push(format!("warning: {place} holds no offset and is skipped"));
        } else {
            let known = columns.or_else(|| Columns::of_row(fields));
            let known = known.with_context(|| format!("{place}: {EXPECTED}"))?;
            rows.push(known.read(fields, &place).context(place)?);
            columns = Some(known);
        }
    }
    Ok(rows)
}

/// Excel's `sep=;` line also counts as a comment.
fn is_comment(line: &str) -> bool {
    let line = line.trim_start();
    line.starts_with('#') || (line.starts_with("sep=") && line.trim_end().len() <= 5)
}

/// Whether a line above the table cannot be a mistyped row, because none of its fields is a number.
fn is_title(fields: &[String]) -> bool {
    !fields.iter().any(|field| whole_number(field).is_some())
}

/// Splits a line at the separator that yields the most fields, or else at blanks. Empty fields at
/// the end are dropped.
fn fields(line: &str) -> Vec<String> {
    let splits = SEPARATORS.map(|separator| split(line, |c| c == separator));
    let mut fields = splits.into_iter().max_by_key(Vec::len).unwrap_or_default();
    if fields.len() == 1 {
        let mut words = split(line, char::is_whitespace);
        words.retain(|word| !word.is_empty());
        // Split at blanks only if the line looks like a row or a header, not like a sentence.
        let is_row = words.iter().filter_map(|word| whole_number(word)).count() >= 2;
        if is_row
            || words
                .iter()
                .any(|word| word.eq_ignore_ascii_case("partition"))
        {
            fields = words;
        }
    }
    while fields.last().is_some_and(String::is_empty) {
        fields.pop();
    }
    fields
}

/// Splits at separators outside double quotes. Inside quotes, `""` stands for one quote.
fn split(line: &str, is_separator: impl Fn(char) -> bool) -> Vec<String> {
    let mut fields = Vec::new();
    let mut field = String::new();
    let mut is_quoted = false;
    let mut rest = line.chars().peekable();
    while let Some(c) = rest.next() {
        match c {
            '"' if is_quoted && rest.next_if_eq(&'"').is_some() => field.push(c),
            '"' => is_quoted = !is_quoted,
            _ if is_separator(c) && !is_quoted => fields.push(std::mem::take(&mut field)),
            _ => field.push(c),
        }
    }
    fields.push(field);
    fields.iter().map(|one| one.trim().to_owned()).collect()
}

/// A spreadsheet may append `.0` or `.00`. In `1.000` the dot may be a thousands separator, so that
/// is not accepted as a number.
fn whole_number(text: &str) -> Option<i64> {
    let mut endings = [".0", ".00", ",0", ",00"].into_iter();
    let digits = endings.find_map(|ending| text.strip_suffix(ending));
    digits.unwrap_or(text).parse().ok()
}

impl Columns {
    /// `None` if the line is not a header.
    fn of_header(fields: &[String]) -> Result<Option<Self>> {
        let plain = |field: &String| field.to_ascii_lowercase().replace(['-', '_', ' '], "");
        let names: Vec<_> = fields.iter().map(plain).collect();
        let find = |known: &[&str]| {
            let mut found = (0..)
                .zip(&names)
                .filter(|(_, name)| known.contains(&name.as_str()));
            let first = found.next();
            let second = found.next();
            ensure!(
                second.is_none(),
                "the header has two columns for the same field: remove one"
            );
            Ok(first.map(|(position, _)| position))
        };
        // A topic or a group may be called `offset`, but its row has numbers.
        if fields.len() < 2 || !is_title(fields) {
            return Ok(None);
        }
        match (
            find(&["topic", "topicname"])?,
            find(&["partition", "partitionid"])?,
            find(&["offset", "currentoffset", "committedoffset", "newoffset"])?,
        ) {
            (Some(topic), Some(partition), Some(offset)) => Ok(Some(Self {
                group: find(&["group", "groupid", "consumergroup"])?,
                topic,
                partition,
                offset,
                count: fields.len(),
            })),
            (None, None, None) => Ok(None),
            _ => bail!("the header must name the columns topic, partition and offset"),
        }
    }

    /// The columns of a file without a header, from its first row. Empty columns may stand to the
    /// left of the table.
    fn of_row(fields: &[String]) -> Option<Self> {
        let count = fields.len();
        let first = fields.iter().position(|field| !field.is_empty())?;
        let group = match count - first {
            3 => None,
            4 => Some(first),
            _ => return None,
        };
        Some(Self {
            group,
            topic: count - 3,
            partition: count - 2,
            offset: count - 1,
            count,
        })
    }

    fn read(self, fields: &[String], place: &str) -> Result<Row> {
        ensure!(
            fields.len() <= self.count,
            "it has {} fields instead of {}; write numbers without separators",
            fields.len(),
            self.count
        );
        let field = |position: usize, name: &str| {
            let found = fields.get(position).filter(|field| !field.is_empty());
            found.with_context(|| format!("the {name} is missing"))
        };
        let number = |position: usize, name: &str| {
            let text = field(position, name)?;
            whole_number(text).with_context(|| {
                format!("the {name} {text:?} is not a whole number: write it in digits only")
            })
        };
        let topic = field(self.topic, "topic")?.clone();
        let partition = i32::try_from(number(self.partition, "partition")?);
        let group = self.group.map(|position| field(position, "group"));
        Ok(Row {
            place: place.to_owned(),
            group: group.transpose()?.cloned(),
            partition: (topic, partition.ok().context("the partition is too large")?),
            offset: number(self.offset, "offset")?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(bytes: impl AsRef<[u8]>) -> String {
        match parse(bytes.as_ref(), "g") {
            Ok(file) => format!("{:?}", file.offsets),
            Err(error) => format!("{error:#}"),
        }
    }

    #[test]
    fn every_usual_form_gives_the_same_offsets() {
        let expected = r#"{("t", 0): 1234, ("t", 1): 7}"#;
        for text in [
            "t,0,1234\nt,1,7\n",
            "\nt,1,7\r\n\r\nt,0,1234",
            "\u{feff}t,0,1234\rt,1,7\r",
            "sep=;\nt;0;1234,00;;\n;;;;\nt;1;7,0;;\n",
            "# before the release\nt 0 1234\nt  1  7\nt 1 7\n",
            "\"t\", \"0\", \"1234\"\n\"t\", \"1\", \"7\"\n",
            ",t,0,1234.0\n,t,1,7\n",
            "g,t,0,1234\nother,t,0,5\ng,t,1,7\n",
            "\"a, \"\"b\"\"\",t,0,1234\n\"a, \"\"b\"\"\",t,1,7\n",
            "Offsets of May 2026\n\nOffset\tTopic\tPartition\tNote\n1234\tt\t0\n7\tt\t1\tlate, again\n",
            "GROUP  TOPIC  PARTITION  CURRENT-OFFSET  LOG-END-OFFSET\ng  t  0  1234  2000\ng  t  1  7  9\n",
            r#"{"offsets":[{"topic":"t","partition":0,"offset":1234},{"topic":"t","partition":1,"offset":7}]}"#,
        ] {
            assert_eq!(read(text), expected, "{text:?}");
        }
        let utf16 = "\u{feff}t,0,1234\r\nt,1,7\r\n".encode_utf16();
        let utf16: Vec<_> = utf16.flat_map(u16::to_le_bytes).collect();
        assert_eq!(read(utf16), expected);
    }

    #[test]
    fn what_could_be_misread_is_rejected_with_its_line() {
        for (text, words) in [
            ("", "no offsets"),
            ("t\0,\0", "not a text file"),
            (
                "t,0,1.000",
                "line 1: the offset \"1.000\" is not a whole number",
            ),
            ("t,0,5\r\nt,1,1.23E+11", "line 2: the offset \"1.23E+11\""),
            ("t,0,5\nt,1,1,234", "line 2: it has 4 fields instead of 3"),
            ("\"t\nu\",0,5\nt,1,7", "line 1: a quote is not closed"),
            ("t,0\nt,1,7", "line 1: expected"),
            ("t,0,5\nt,1", "line 2: the offset is missing"),
            ("t,0,5\nthe end", "line 2: the partition is missing"),
            (
                "t,0,-1",
                "line 1: a partition or an offset cannot be negative",
            ),
            ("t,4294967296,1", "line 1: the partition is too large"),
            ("t,0,5\nt,0,6", "line 2: t-0 has two offsets"),
            ("a,t,0,5\nb,t,0,6", "several groups (a, b), but none of g"),
            (
                "topic,position,partition\nt,5,0",
                "line 1: the header must name",
            ),
            ("topic,partition,offset,new-offset\nt,0,5,6", "two columns"),
            ("{\"offsets\":3}", "not the JSON"),
        ] {
            let said = read(text);
            assert!(said.contains(words), "{text:?}: {said}");
        }
    }
}
