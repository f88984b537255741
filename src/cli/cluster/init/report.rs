//! Reports the files that a run of `ottla cluster init` has written, and the operator's next steps.

use std::io::{self, Write};

use serde::Serialize;

use super::Options;
use super::clients::{ADMIN, APPLICATIONS, PROMETHEUS, PROMETHEUS_PASSWORD};
use super::directory::{Action, Change, Directory};
use super::keys::{ADMIN_PASSWORD, KEY_STORE, TRUST_STORE};
use super::layout::{DEFAULT_DATA, Layout, Node};
use super::server;
use crate::output::{Report, Table};

#[derive(Serialize)]
pub(super) struct Outcome<'a> {
    dry_run: bool,
    nodes: &'a [Node],
    files: &'a [Change],
    pub(super) warnings: Vec<String>,
    #[serde(skip)]
    steps: Vec<String>,
    #[serde(skip)]
    directory: &'a Directory,
}

impl<'a> Outcome<'a> {
    pub(super) fn new(
        directory: &'a Directory,
        before: &Layout,
        layout: &'a Layout,
        options: &Options,
    ) -> Self {
        let mut outcome = Self {
            dry_run: options.dry_run.is_on,
            nodes: &layout.nodes,
            files: &directory.changes,
            warnings: directory.warnings.clone(),
            steps: Vec::new(),
            directory,
        };
        let (known, added) = layout.nodes.split_at(before.nodes.len());
        if !added.is_empty() && layout.nodes.len() == 2 {
            outcome
                .warnings
                .push("two nodes cannot survive the loss of one: add a third".to_owned());
        }
        if layout.nodes.iter().any(|it| it.rack.is_some()) {
            for Node { host, .. } in layout.nodes.iter().filter(|it| it.rack.is_none()) {
                outcome.warnings.push(format!("{host} has no rack, unlike other nodes: run this command again with {host}=RACK"));
            }
        }
        outcome.add_updates(known);
        outcome.add_starts(added);
        if known.is_empty() {
            outcome.add_first_use();
        } else if !added.is_empty() {
            outcome.add_growth(before.voters() != layout.voters());
        }
        let trust_store = format!("{APPLICATIONS}/{TRUST_STORE}");
        if !known.is_empty() && outcome.files.iter().any(|it| it.file == trust_store) {
            outcome.steps.push(
                "The trust store has changed, so give applications and Prometheus their new files."
                    .to_owned(),
            );
        }
        outcome
    }

    /// Returns the file's path, quoted for a shell if necessary.
    fn quoted_path(&self, file: &str) -> String {
        let path = self.directory.path(file).display().to_string();
        if path
            .chars()
            .all(|it| it.is_alphanumeric() || "/._-".contains(it))
        {
            return path;
        }
        format!("'{}'", path.replace('\'', r"'\''"))
    }

    fn add_updates(&mut self, known: &[Node]) {
        let mut hosts = Vec::new();
        let mut needs_restart = false;
        for node in known {
            for name in self
                .files
                .iter()
                .filter_map(|it| it.file.strip_prefix(&node.file("")))
            {
                hosts.push(node.host.as_str());
                needs_restart |= ![KEY_STORE, TRUST_STORE, ADMIN_PASSWORD].contains(&name);
            }
        }
        hosts.dedup();
        if hosts.is_empty() {
            return;
        }
        let then = if needs_restart {
            "Restart one node at a time, and run `ottla cluster health --wait` after each."
        } else {
            "No node needs a restart."
        };
        self.steps.push(format!(
            "Install the changed files on {}, as you did at first.\n{then}",
            hosts.join(", ")
        ));
    }

    fn add_starts(&mut self, added: &[Node]) {
        let Some(node) = added.first() else { return };
        let Node { host, data, .. } = node;
        let name = node.directory();
        let allowance = if data == DEFAULT_DATA {
            String::new()
        } else {
            format!(", if its unit has ReadWritePaths={data}")
        };
        self.steps.push(format!(
            "Copy the directory of each new node to its machine, and start the node there. For {host}:\n\
             \tscp -r {source} {target}:\n\
             With the packaged service{allowance}:\n\
             \tsudo install -o ottla -m 600 -t /etc/ottla {name}/* && sudo systemctl enable --now ottla\n\
             Or as any user who may write to {data} (--data names another directory):\n\
             \tottla node start --config-file {name}/{file}",
            source = self.quoted_path(&name),
            target = ottla_config::Bracketed(host),
            file = server::FILE,
        ));
    }

    fn add_first_use(&mut self) {
        self.steps.extend([
            format!(
                "When the nodes run, send a first record as the user admin:\n\
                 \texport OTTLA_COMMAND_CONFIG={}\n\
                 \techo hello | ottla produce greetings",
                self.quoted_path(ADMIN)
            ),
            format!(
                "Give each application a user, ACLs and the files in {}.",
                self.quoted_path(APPLICATIONS)
            ),
            format!(
                "Give Prometheus the files in {}, and its user:\n\
                 \tottla user create prometheus --new-password-file {}\n\
                 \tottla acl add --allow prometheus --operation describe --cluster",
                self.quoted_path(PROMETHEUS),
                self.quoted_path(PROMETHEUS_PASSWORD)
            ),
            format!(
                "Keep a private copy of {} outside the cluster. No backup contains it.\n\
                 You need it to add nodes, to renew the certificates and to restore a backup.",
                self.quoted_path("")
            ),
        ]);
    }

    fn add_growth(&mut self, has_new_voters: bool) {
        let count = self.nodes.len();
        let factor = if has_new_voters {
            format!(" --replication-factor {}", count.min(3))
        } else {
            String::new()
        };
        self.steps.extend([
            format!(
                "Move replicas to the new nodes:\n\
                 \tottla cluster health --wait --brokers {count}\n\
                 \tottla reassign plan --balance{factor} --out plan.json\n\
                 \tottla reassign apply plan.json --wait"
            ),
            format!(
                "Give Prometheus the new job in {}. Clients need no change.",
                self.quoted_path(PROMETHEUS)
            ),
        ]);
    }
}

impl Report for Outcome<'_> {
    fn write_table(&self, out: &mut dyn Write) -> io::Result<()> {
        if self.files.is_empty() {
            return writeln!(out, "no file has changed");
        }
        let mut rows: Vec<(&str, Action, Vec<&str>)> = Vec::new();
        for change in self.files {
            let (parent, name) = change.file.split_once('/').unwrap_or(("", &change.file));
            match rows
                .iter_mut()
                .find(|(known, action, _)| (*known, *action) == (parent, change.action))
            {
                Some((_, _, names)) => names.push(name),
                None => rows.push((parent, change.action, vec![name])),
            }
        }
        let mut table = Table::new(&["DIRECTORY", "STATUS", "FILES"]);
        for (parent, action, names) in rows {
            let status = match (action, self.dry_run) {
                (Action::Create, false) => "created",
                (Action::Create, true) => "would-create",
                (Action::Update, false) => "updated",
                (Action::Update, true) => "would-update",
                (Action::Propose, _) => "kept",
            };
            table.row([
                &self.directory.path(parent).display(),
                &status,
                &names.join(" "),
            ]);
        }
        table.write(out)?;
        if self.dry_run || self.steps.is_empty() {
            return Ok(());
        }
        writeln!(out, "\nNext steps, which docs/production.md explains:")?;
        for (number, step) in (1..).zip(&self.steps) {
            let step = step.replace('\n', "\n   ").replace('\t', "    ");
            writeln!(out, "\n{number}. {}", crate::printable_lines(&step))?;
        }
        Ok(())
    }
}
