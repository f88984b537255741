//! The report of a run as one HTML file. It shows the faults of each node, the leaders and the
//! clients' results on one time axis.
//!
//! The page needs only a browser. Every bar has a tooltip that describes it.

mod faults;

use std::fmt::Write as _;
use std::time::Duration;

use super::report::{Report, Result as Outcome};
use super::view::Partition;
use crate::history::{self, Attempt, Datum, History};
use faults::Bar;

/// The size of the drawing, in its own units.
const WIDTH: f64 = 1200.0;
const LABELS: f64 = 110.0;
const LANE: f64 = 16.0;
const LETTER: f64 = 6.5;
/// The number of time intervals in the charts of rates and latencies.
const PART_COUNT: u16 = 240;
/// A partition that acknowledges nothing for this long is shown as unavailable.
const GAP: Duration = Duration::from_secs(1);
/// The maximum number of clients to draw. Further lanes would look alike.
const CLIENTS_SHOWN: u64 = 40;

const HEAD: &str = r#"<!doctype html>
<html lang="en"><head><meta charset="utf-8"><meta name="viewport" content="width=device-width">
<style>
:root{color-scheme:light dark;--text:light-dark(#222,#ddd);--faint:light-dark(#ddd,#444);--page:light-dark(#fff,#181818)}
body{font:14px/1.45 system-ui,sans-serif;color:var(--text);background:var(--page);margin:1.5em auto;max-width:1240px;padding:0 1em}
h1{font-size:1.4em}h2{font-size:1.05em;margin:1.6em 0 .3em}pre{overflow:auto}svg{width:100%;height:auto;display:block}
svg text{font:11px system-ui,sans-serif;fill:var(--text)}.axis{stroke:var(--faint)}
.valid{color:#2a8f3c}.INVALID{color:#d33}.met{color:#b70}
.down{fill:#d33}.paused{fill:#e9a23b}.cut{fill:#8a5cd6}.disk{fill:#8b5a2b}.calls{fill:#d66fb0}.clock{fill:#3a9bb0}
.scenario{fill:light-dark(#c3ccd9,#46536b);stroke:var(--page)}svg .name{font-size:10px}.gap{fill:#d33}
.ok{fill:#3aa655}.info{fill:#e9a23b}.fail{fill:#d33}.none{fill:#d33}
.n1{fill:#4e79a7}.n2{fill:#f28e2b}.n3{fill:#59a14f}.n4{fill:#b07aa1}.n5{fill:#9c755f}
.n6{fill:#76b7b2}.n7{fill:#edc948}.n8{fill:#ff9da7}.n9{fill:#bab0ac}
.p50{stroke:#4e79a7;fill:#4e79a7}.p99{stroke:#f28e2b;fill:#f28e2b}.max{stroke:#d33;fill:#d33}.line{fill:none;stroke-width:1.5}
p{margin:.2em 0 .4em}p svg{display:inline;width:.8em;height:.8em;margin:0 .3em 0 1em}p svg:first-child{margin-left:0}
</style>
"#;

/// The data for the page. All times are relative to the start of the history.
#[derive(Debug)]
pub(super) struct Page<'a> {
    pub(super) report: &'a Report,
    pub(super) history: &'a History,
    /// The steps of the nemesis.
    pub(super) nemesis_steps: &'a [(Duration, &'static str, Datum)],
    /// The partition states that the nodes reported.
    pub(super) changes: &'a [(Duration, usize, Partition)],
    pub(super) partitions: usize,
    /// How many nodes there are, the spare one included.
    pub(super) nodes: usize,
    /// When the last operation ended: the right end of every drawing.
    pub(super) end: Duration,
}

/// When the last operation ended.
pub(super) fn end(history: &History) -> Duration {
    let ends = history.attempts().iter().filter_map(|one| one.completed);
    Duration::from_nanos(ends.map(|end| end.time).max().unwrap_or(1))
}

impl Page<'_> {
    /// Renders the page.
    pub(super) fn html(&self) -> String {
        let report = self.report;
        let mut out = HEAD.to_owned();
        let class = match report.result {
            Outcome::Valid => "valid",
            Outcome::Invalid => "INVALID",
            Outcome::MetTooLittle => "met",
        };
        let title = escape(&format!("{}, seed {}", report.scenario, report.seed));
        let result = report.result;
        let _ = write!(
            out,
            "<title>{title}: {result}</title></head><body>\n\
             <h1>{title}: <span class=\"{class}\">{result}</span></h1>\n"
        );
        let done = [
            ("down", "a node is down"),
            ("paused", "paused"),
            ("calls", "calls to it are lost or repeated"),
            ("disk", "its disk hangs, fails or is full"),
            ("clock", "its wall clock is wrong"),
            ("cut", "links are cut, lose packets or are slow"),
        ];
        self.section(&mut out, "What was done", &done, &self.faults());
        let nodes = (1..=self.nodes).map(|id| (format!("n{id}"), format!("node {id}")));
        let nodes: Vec<_> = nodes.collect();
        let leaders = nodes.iter().map(|(class, name)| (&**class, &**name));
        let leaders: Vec<_> = leaders.chain([("none", "nobody")]).collect();
        let title = "Who leads each partition, as the nodes tell";
        self.section(&mut out, title, &leaders, &self.leaders());
        let members = [("ok", "three"), ("info", "two"), ("fail", "one or none")];
        let title = "How many replicas are in sync, as the nodes tell";
        self.section(&mut out, title, &members, &self.in_sync());
        let title = "No acknowledged send for a second or longer";
        self.section(&mut out, title, &[], &self.gaps());
        let sends = [
            ("ok", "acknowledged"),
            ("info", "unclear: written or not"),
            ("fail", "not written"),
        ];
        self.section(&mut out, "Sends a second", &sends, &self.rates());
        let times = [
            ("p50", "half are faster"),
            ("p99", "99 % are faster"),
            ("max", "the slowest"),
        ];
        let title = "Latency of acknowledged sends";
        self.section(&mut out, title, &times, &self.latencies());
        let clients = report.clients;
        let title = if clients > CLIENTS_SHOWN {
            format!("The first {CLIENTS_SHOWN} of {clients} clients, one line each")
        } else {
            "Clients, one line each".to_owned()
        };
        let worst = [
            ("ok", "all went well"),
            ("info", "something was unclear"),
            ("fail", "something was refused"),
        ];
        self.section(&mut out, &title, &worst, &self.clients());
        let _ = write!(
            out,
            "<h2>In words</h2>\n<pre>{}</pre>\n</body></html>\n",
            escape(&report.to_string())
        );
        out
    }

    /// Appends a drawing with its title and its colour legend.
    fn section(&self, out: &mut String, title: &str, colours: &[(&str, &str)], drawing: &Drawing) {
        let height = drawing.height + 16.0;
        let _ = write!(out, "<h2>{title}</h2>\n<p>");
        for (class, meaning) in colours {
            let _ = write!(
                out,
                "<svg viewBox=\"0 0 8 8\"><path class=\"{class}\" stroke-width=\"2\" d=\"M0 1H8V7H0Z\"/></svg>{meaning}"
            );
        }
        let _ = write!(out, "</p>\n<svg viewBox=\"0 0 {WIDTH} {height}\">");
        let whole = self.end.as_secs().max(1);
        let step = [1, 2, 5, 10, 20, 60, 120, 300, 600].into_iter();
        let step = step.clone().find(|step| whole / step <= 15).unwrap_or(3600);
        for second in (0..=whole).step_by(usize::try_from(step).unwrap_or(1)) {
            let x = self.x(Duration::from_secs(second));
            let low = drawing.height;
            let text = drawing.height + 12.0;
            let anchor = if x > WIDTH - LABELS / 2.0 {
                "end"
            } else {
                "start"
            };
            let _ = write!(
                out,
                "<path class=\"axis\" d=\"M{x:.1} 0V{low}\"/><text x=\"{x:.1}\" y=\"{text}\" text-anchor=\"{anchor}\">{second} s</text>"
            );
        }
        out.push_str(&drawing.marks);
        out.push_str("</svg>\n");
    }

    fn x(&self, time: Duration) -> f64 {
        let share = time.as_secs_f64() / self.end.as_secs_f64();
        LABELS + (WIDTH - LABELS) * share.clamp(0.0, 1.0)
    }

    fn bars(&self, lanes: &[(String, Vec<Bar>)], lane: f64) -> Drawing {
        let mut drawing = Drawing::default();
        for (label, bars) in lanes {
            let text = drawing.height + lane * 0.75;
            let _ = write!(
                drawing.marks,
                "<text x=\"0\" y=\"{text}\">{}</text>",
                escape(label)
            );
            for bar in bars {
                let from = self.x(bar.from);
                let to = self.x(bar.to.min(self.end));
                let width = (to - from).max(0.8);
                let _ = write!(
                    drawing.marks,
                    "<rect class=\"{}\" x=\"{from:.1}\" y=\"{:.1}\" width=\"{width:.1}\" \
                     height=\"{:.1}\"><title>{}: {:.1} s, from {:.1} s on</title></rect>",
                    bar.class,
                    drawing.height + lane * 0.1,
                    lane * 0.8,
                    escape(&bar.what),
                    (bar.to.min(self.end).saturating_sub(bar.from)).as_secs_f64(),
                    bar.from.as_secs_f64(),
                );
            }
            for bar in bars.iter().filter(|bar| bar.class == "scenario") {
                let from = self.x(bar.from);
                // A label that does not fit is left out. The tooltip still shows it.
                if self.x(bar.to) - from
                    > LETTER * f64::from(u32::try_from(bar.what.len()).unwrap_or(u32::MAX))
                {
                    let _ = write!(
                        drawing.marks,
                        "<text class=\"name\" x=\"{:.1}\" y=\"{text}\">{}</text>",
                        from + 2.0,
                        escape(&bar.what)
                    );
                }
            }
            drawing.height += lane;
        }
        drawing
    }

    fn faults(&self) -> Drawing {
        let lanes = faults::lanes(self.nemesis_steps, self.nodes, self.end);
        self.bars(&lanes, LANE)
    }

    /// The states of each partition as bars.
    fn states(&self, show: impl Fn(&Partition) -> (String, String)) -> Drawing {
        let mut lanes = Vec::new();
        for position in 0..self.partitions {
            let of_this = self.changes.iter().filter(|(_, of, _)| *of == position);
            let mut bars: Vec<Bar> = Vec::new();
            for (at, _, state) in of_this {
                if let Some(last) = bars.last_mut() {
                    last.to = *at;
                }
                let (class, what) = show(state);
                bars.push(Bar {
                    class,
                    what,
                    from: *at,
                    to: self.end,
                });
            }
            lanes.push((format!("partition {position}"), bars));
        }
        self.bars(&lanes, LANE * 0.8)
    }

    fn leaders(&self) -> Drawing {
        self.states(|state| match state.leader {
            Some(leader) => (
                format!("n{leader}"),
                format!("node {leader}, epoch {}", state.leader_epoch),
            ),
            None => ("none".to_owned(), "nobody".to_owned()),
        })
    }

    fn in_sync(&self) -> Drawing {
        self.states(|state| {
            let class = match state.isr.len() {
                0 | 1 => "fail",
                2 => "info",
                _ => "ok",
            };
            (class.to_owned(), format!("nodes {:?}", state.isr))
        })
    }

    fn sends(&self) -> impl Iterator<Item = &Attempt> {
        let is_send = |attempt: &&Attempt| attempt.sent().next().is_some();
        self.history.attempts().iter().filter(is_send)
    }

    fn gaps(&self) -> Drawing {
        let begin = self.history.attempts().first();
        let begin = begin.map_or(0, |first| first.invoked.time);
        let begin = Duration::from_nanos(begin);
        let mut last = vec![begin; self.partitions];
        let mut lanes: Vec<Vec<Bar>> = vec![Vec::new(); self.partitions];
        let worked = begin + Duration::from_millis(self.report.worked_ms);
        // Ignore the sends after the workload, which only check that all partitions accept values.
        let is_work = |send: &&Attempt| Duration::from_nanos(send.invoked.time) < worked;
        let sends = self.sends().filter(is_work);
        let mut ends: Vec<_> = sends.flat_map(acknowledged).collect();
        ends.extend((0..self.partitions).map(|position| (worked, position)));
        ends.sort_unstable();
        for (at, position) in ends {
            let (Some(last), Some(lane)) = (last.get_mut(position), lanes.get_mut(position)) else {
                continue;
            };
            if at.saturating_sub(*last) >= GAP {
                lane.push(Bar {
                    class: "gap".to_owned(),
                    what: "nothing acknowledged".to_owned(),
                    from: *last,
                    to: at,
                });
            }
            *last = at;
        }
        let name = |(position, bars)| (format!("partition {position}"), bars);
        let lanes: Vec<_> = lanes.into_iter().enumerate().map(name).collect();
        self.bars(&lanes, LANE * 0.8)
    }

    fn part(&self, time: u64) -> usize {
        let whole = self.end.as_nanos().max(1);
        let part = u128::from(time) * u128::from(PART_COUNT) / whole;
        let part = u16::try_from(part).unwrap_or(u16::MAX);
        usize::from(part.min(PART_COUNT - 1))
    }

    fn rates(&self) -> Drawing {
        let mut counts = vec![[0_u32; 3]; usize::from(PART_COUNT)];
        for send in self.sends() {
            let time = send.completed.unwrap_or(send.invoked).time;
            if let Some(counts) = counts.get_mut(self.part(time)) {
                let kind = kind(send.outcome);
                if let Some(count) = counts.get_mut(kind) {
                    *count += 1;
                }
            }
        }
        let most = counts.iter().map(|of| of.iter().sum::<u32>()).max();
        let most = f64::from(most.unwrap_or(1).max(1));
        let seconds = self.end.as_secs_f64() / f64::from(PART_COUNT);
        let mut drawing = Drawing::chart(&format!("{:.0} a second", most / seconds));
        let width = (WIDTH - LABELS) / f64::from(PART_COUNT);
        let mut x = LABELS;
        for of in counts {
            let mut low = drawing.height;
            for (count, class) in of.into_iter().zip(CLASSES) {
                let tall = drawing.height * f64::from(count) / most;
                low -= tall;
                if count > 0 {
                    let _ = write!(
                        drawing.marks,
                        "<rect class=\"{class}\" x=\"{x:.1}\" y=\"{low:.1}\" width=\"{width:.1}\" height=\"{tall:.1}\"/>"
                    );
                }
            }
            x += width;
        }
        drawing
    }

    fn latencies(&self) -> Drawing {
        let mut times: Vec<Vec<u64>> = vec![Vec::new(); usize::from(PART_COUNT)];
        for send in self.sends().filter(|send| kind(send.outcome) == 0) {
            if let Some(end) = send.completed
                && let Some(times) = times.get_mut(self.part(end.time))
            {
                times.push(end.time.saturating_sub(send.invoked.time));
            }
        }
        // From 0.1 ms to 10 s, by powers of ten.
        let mut drawing = Drawing::chart("10 s");
        let height = drawing.height;
        let y = |nanos: u64| {
            let millis = Duration::from_nanos(nanos).as_secs_f64() * 1000.0;
            height * (1.0 - ((millis.max(0.1).log10() + 1.0) / 5.0).min(1.0))
        };
        for (label, nanos) in [
            ("1 s", 1_000_000_000),
            ("10 ms", 10_000_000),
            ("0.1 ms", 100_000),
        ] {
            let at = y(nanos);
            let _ = write!(
                drawing.marks,
                "<text x=\"0\" y=\"{at:.1}\">{label}</text><path class=\"axis\" d=\"M{LABELS} {at:.1}H{WIDTH}\"/>"
            );
        }
        for times in &mut times {
            times.sort_unstable();
        }
        for (class, percent) in [("p50", 50), ("p99", 99), ("max", 100)] {
            let mut path = String::new();
            let mut x = LABELS;
            let mut begins = true;
            for times in &times {
                let at = times.len().saturating_sub(1) * percent / 100;
                if let Some(time) = times.get(at) {
                    let letter = if begins { 'M' } else { 'L' };
                    let _ = write!(path, "{letter}{x:.1} {:.1}", y(*time));
                }
                begins = times.is_empty();
                x += (WIDTH - LABELS) / f64::from(PART_COUNT);
            }
            let _ = write!(
                drawing.marks,
                "<path class=\"line {class}\" d=\"{path}\"><title>{class}</title></path>"
            );
        }
        drawing
    }

    fn clients(&self) -> Drawing {
        let threads = self.report.clients + 2;
        let shown = self.report.clients.min(CLIENTS_SHOWN);
        // The worst outcome in each time interval, for each client.
        let lanes = usize::try_from(shown).unwrap_or(0);
        let mut worst: Vec<Vec<Option<usize>>> = vec![vec![None; usize::from(PART_COUNT)]; lanes];
        for attempt in self.history.attempts() {
            let lane = usize::try_from(attempt.process % threads).unwrap_or(usize::MAX);
            let time = attempt.completed.unwrap_or(attempt.invoked).time;
            let part = self.part(time);
            if let Some(worst) = worst.get_mut(lane).and_then(|lane| lane.get_mut(part)) {
                *worst = (*worst).max(Some(kind(attempt.outcome)));
            }
        }
        let part = self.end / u32::from(PART_COUNT);
        let lane = |(number, parts): (usize, Vec<Option<usize>>)| {
            let mut bars: Vec<Bar> = Vec::new();
            let mut at = Duration::ZERO;
            for kind in parts {
                let class = kind.and_then(|kind| CLASSES.get(kind).copied());
                match (bars.last_mut(), class) {
                    (Some(last), Some(class)) if last.class == class && last.to == at => {
                        last.to = at + part;
                    }
                    (_, Some(class)) => bars.push(Bar {
                        class: class.to_owned(),
                        what: format!("client {number}: {class}"),
                        from: at,
                        to: at + part,
                    }),
                    (_, None) => {}
                }
                at += part;
            }
            (String::new(), bars)
        };
        let lanes: Vec<_> = worst.into_iter().enumerate().map(lane).collect();
        self.bars(&lanes, 5.0)
    }
}

/// The CSS classes, indexed by the result of [`kind`].
const CLASSES: [&str; 3] = ["ok", "info", "fail"];

const fn kind(outcome: history::Outcome) -> usize {
    match outcome {
        history::Outcome::Ok => 0,
        history::Outcome::Info => 1,
        history::Outcome::Fail => 2,
    }
}

/// The time of acknowledgement and the partition of each value in a send or a transaction.
fn acknowledged(send: &Attempt) -> impl Iterator<Item = (Duration, usize)> {
    let end = send.completed.filter(|_| kind(send.outcome) == 0);
    send.sent().filter_map(move |(key, ..)| {
        Some((
            Duration::from_nanos(end?.time),
            usize::try_from(key.0).ok()?,
        ))
    })
}

/// SVG elements and their total height.
#[derive(Debug, Default)]
struct Drawing {
    marks: String,
    height: f64,
}

impl Drawing {
    /// A chart whose highest value has a label.
    fn chart(top: &str) -> Self {
        Self {
            marks: format!("<text x=\"0\" y=\"10\">{top}</text>"),
            height: 120.0,
        }
    }
}

fn escape(text: &str) -> String {
    let text = text.replace('&', "&amp;").replace('<', "&lt;");
    text.replace('>', "&gt;").replace('"', "&quot;")
}
