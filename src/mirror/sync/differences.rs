//! Reports the differences between the clusters that remain even when the mirror works correctly,
//! so that a switch does not hide them.

use anyhow::Result;
use ottla_metadata::mirror::PasswordPair;
use ottla_metadata::schemas;
use ottla_platform::collect::CollectTree as _;
use ottla_telemetry::listing::listed;

use super::users::{self, Salts};
use super::{Syncer, defaults};
use crate::history;
use crate::local::topics_of;
use crate::standby::rules;

impl Syncer<'_> {
    /// The groups and the ACLs add their own differences. This compares the rest.
    pub(crate) async fn compare_the_rest(&mut self) -> Result<()> {
        let image = self.local.image();
        let differences = &mut self.status.differences;
        if let Some(inventory) = &self.inventory {
            if inventory.hidden_topics > 0 && self.selection.has_prefix("") {
                self.status.hidden_topics = inventory.hidden_topics;
                differences.push(rules::hidden(inventory.hidden_topics));
            }
            let copies_schemas = topics_of(&image, self.name).contains_key(schemas::TOPIC);
            if copies_schemas
                && inventory.has_registry
                && !self.local.has_registry(&image)
                && !self.is_standby
            {
                differences.push(
                    "the schema registry is on only at the source: run `ottla schema enable` here"
                        .to_owned(),
                );
            }
        }
        if image.mirrors().standby() == Some(self.name) {
            let own = rules::own_topics(&image, self.name);
            if !own.is_empty() {
                differences.push(format!(
                    "only this cluster has these restored topics, so delete them once you have read them: {}",
                    listed(own.keys())
                ));
            }
        }
        if self.is_standby {
            self.compare_defaults().await;
        }
        self.compare_users().await
    }

    /// Reports differing defaults only as notes, because a standby's defaults may differ on
    /// purpose, and the copy is exact either way.
    async fn compare_defaults(&mut self) {
        let image = self.local.image();
        let notes = match self.source.broker_settings(defaults::keys()).await {
            Ok(there) => {
                defaults::differences(&self.local.broker.config_layers(&image, None), &there)
            }
            Err(error) => vec![format!(
                "the defaults of the two clusters were not compared: {error:#}"
            )],
        };
        self.status.notes.extend(notes);
    }

    async fn compare_users(&mut self) -> Result<()> {
        let mut there: Salts = match &self.inventory {
            Some(inventory) if self.is_standby && inventory.credentials.is_ok() => {
                self.status.users = Some(inventory.users.len());
                return self.remember_passwords(&[]).await;
            }
            Some(inventory) => inventory
                .users
                .iter()
                .map(|(user, salts)| (user.clone(), Some(*salts)))
                .collect_tree(),
            None => match self.source.user_names().await? {
                Some(names) => names.into_iter().map(|user| (user, None)).collect_tree(),
                None => return Ok(()),
            },
        };
        let image = self.local.image();
        let mut here = users::salts(image.users());
        if let Some(user) = self.local.own_user() {
            there.remove(user);
            here.remove(user);
        }
        let compared = users::compare(&there, &here, &self.remembered_passwords());
        self.status.differences.extend(compared.differences);
        let is_uncertain = |(user, salts): (&String, &Option<u64>)| {
            here.get(user).is_some_and(|it| Some(*it) != *salts)
        };
        if there.iter().any(is_uncertain) {
            let what = if self.knows_position() {
                "only changes since the mirror first compared the users"
            } else {
                "no change of one"
            };
            self.status.notes.push(format!("the passwords of the two clusters cannot be compared, and the mirror notices {what}"));
        }
        if let Some(inventory) = self
            .inventory
            .as_ref()
            .filter(|_| self.is_standby && !there.is_empty())
        {
            if let Err(reason) = &inventory.credentials {
                self.status
                    .notes
                    .push(format!("the users are not copied, because {reason}"));
            }
            if inventory.administrator.as_deref() != image.users().administrator() {
                self.status.differences.push(format!(
                    "the first administrator, who is a super user, is {} at the source and {} here",
                    inventory.administrator.as_deref().unwrap_or("nobody"),
                    image.users().administrator().unwrap_or("nobody")
                ));
            }
        }
        self.remember_passwords(&compared.pairs).await
    }

    /// Initialises the password fingerprints of a new mirror. A reversal starts with those of the
    /// promoted mirror, so that a switch does not make two different passwords look equal.
    pub(crate) fn init_passwords(&mut self, is_reversal: bool) {
        let image = self.local.image();
        let own_id = self.local.broker.cluster_id(&image);
        let inventory = self.inventory.as_ref().filter(|_| is_reversal);
        let known = inventory
            .and_then(|it| it.passwords.get(own_id))
            .into_iter()
            .flatten();
        let swapped = known.map(|it| PasswordPair {
            user: it.user.clone(),
            there: it.here,
            here: it.there,
        });
        self.first_passwords = Some(swapped.collect());
    }

    pub(crate) fn remembered_passwords(&self) -> Vec<PasswordPair> {
        match &self.first_passwords {
            Some(pairs) => pairs.clone(),
            None => history::standing(&self.local.image(), self.name).passwords,
        }
    }

    async fn remember_passwords(&self, pairs: &[PasswordPair]) -> Result<()> {
        // A new mirror reports its differences before it is stored, so it has no standing to edit
        // yet.
        if self.first_passwords.is_some() {
            return Ok(());
        }
        self.local
            .edit_standing(self.name, &|it| it.passwords = pairs.to_vec())
            .await
    }
}
