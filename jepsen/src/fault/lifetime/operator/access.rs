//! The actions on users and ACLs, and the requests that show what a user can really do.

use std::fs::File;
use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt as _;

use anyhow::{Result, ensure};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::CreateTopicsRequest;
use kafka_protocol::messages::create_topics_request::CreatableTopic;

use super::Operator;
use super::differences::Named;
use crate::fault::lifetime::client::Login;
use crate::fault::lifetime::ledger::{Fact, Rule, Truth};
use crate::fault::lifetime::pause;
use crate::fault::lifetime::plan::Feature;
use crate::fault::lifetime::topics::names;
use crate::frames::text;

/// Each password is also the name of the file that holds it.
pub(super) const ADMIN: Login = ("admin", "admin.password");
/// The users whose ACLs change.
pub(super) const READERS: [&str; 2] = ["analyst", "auditor"];
/// The user whose password changes, and who is sometimes deleted.
pub(super) const GUEST: &str = "guest";
const PASSWORDS: [&str; 2] = ["first.password", "second.password"];
const SECRET: &str = "the-shared-secret-of-the-cluster.secret";
/// The time after which a mirror has certainly compared the users.
const SYNC_MS: u64 = 2500;
/// The file with the administrator's login for mirrors.
pub(super) const PROPERTIES: &str = "admin.properties";

const fn login(site: usize, password: &'static str) -> Fact {
    Fact::OpensLogin {
        site,
        user: GUEST,
        password,
    }
}

impl Operator<'_> {
    pub(super) fn write_secrets(&self) -> Result<()> {
        let (user, password) = ADMIN;
        let properties = format!(
            "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-512\nsasl.jaas.config=\
             org.apache.kafka.common.security.scram.ScramLoginModule required username=\"{user}\" password=\"{password}\";\n"
        );
        let secrets = PASSWORDS
            .into_iter()
            .chain([password, SECRET])
            .map(|name| (name, name));
        for (name, content) in secrets.chain([(PROPERTIES, properties.as_str())]) {
            File::options()
                .write(true)
                .create_new(true)
                .mode(0o600)
                .open(self.shell.dir.join(name))?
                .write_all(content.as_bytes())?;
        }
        Ok(())
    }

    pub(super) fn security_settings(&self) -> Vec<String> {
        if !self.plan.has(Feature::Acls) {
            return vec!["open.to.all=true".to_owned()];
        }
        vec![
            "authorizer.class.name=on".to_owned(),
            "sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256,SCRAM-SHA-512".to_owned(),
            format!(
                "cluster.secret.file={}",
                self.shell.dir.join(SECRET).display()
            ),
            format!(
                "admin.password.file={}",
                self.shell.dir.join(ADMIN.1).display()
            ),
        ]
    }

    /// Prepares a cluster that has no users yet.
    pub(super) fn create_users(&self, site: usize) -> Result<()> {
        if self.plan.has(Feature::Acls) {
            for user in READERS.into_iter().chain([GUEST]) {
                self.insist(
                    site,
                    &format!(
                        "user create {user} --if-not-exists --new-password-file {}",
                        PASSWORDS[0]
                    ),
                )?;
            }
            for password in PASSWORDS {
                self.ledger()
                    .set(login(site, password), (password == PASSWORDS[0]).into());
            }
        }
        Ok(())
    }

    pub(super) fn grant_first_rights(&self) -> Result<()> {
        if self.plan.has(Feature::Acls) {
            self.grant(READERS[0], Some("orders"), None)?;
            self.grant(READERS[1], Some("orders-old"), None)?;
        }
        Ok(())
    }

    pub(super) fn change_acls(&mut self) -> Result<bool> {
        let user = self.pick(&READERS)?;
        let allowed = self.pick(&[
            None,
            Some("*"),
            Some("*"),
            Some("orders*"),
            Some("a*"),
            Some("orders"),
        ])?;
        let denied = self.pick(&[None, Some("orders-old"), Some("archive*"), Some("s*")])?;
        self.grant(user, allowed, denied)
    }

    /// Replaces a user's ACLs. A name that ends in `*` is a prefix.
    fn grant(
        &self,
        user: &'static str,
        allowed: Option<&str>,
        denied: Option<&str>,
    ) -> Result<bool> {
        let covers = |name: Option<&str>, topic: &str| {
            name.is_some_and(|name| {
                name.strip_suffix('*')
                    .map_or(name == topic, |prefix| topic.starts_with(prefix))
            })
        };
        let add = |permission: &str, name: &str| match name.strip_suffix('*') {
            None | Some("") => {
                format!("acl add --{permission} {user} --operation read --topic {name}")
            }
            Some(prefix) => format!(
                "acl add --{permission} {user} --operation read --topic {prefix} --prefixed"
            ),
        };
        let facts: Vec<_> = names()
            .map(|topic| {
                (
                    Fact::MayRead { user, topic },
                    covers(allowed, topic) && !covers(denied, topic),
                )
            })
            .collect();
        let mut commands = vec![revocation(user)];
        commands.extend(denied.map(|name| add("deny", name)));
        commands.extend(allowed.map(|name| add("allow", name)));
        self.change(&facts, &commands)
    }

    /// The password with which the guest can certainly log in to the active site.
    fn guest_password(&self) -> Option<&'static str> {
        PASSWORDS
            .into_iter()
            .find(|password| self.ledger().truth(login(self.active, password)) == Truth::Yes)
    }

    /// Creates the guest, changes the password, or deletes the guest.
    pub(super) fn change_user(&mut self) -> Result<bool> {
        let old = self.guest_password();
        if old.is_some() && self.rng.chance(50) {
            return self.delete_user();
        }
        let new = PASSWORDS[usize::from(old == Some(PASSWORDS[0]))];
        let command = match old {
            None => format!("user create {GUEST} --new-password-file {new}"),
            Some(_) => format!("user passwd {GUEST} --new-password-file {new}"),
        };
        self.change(
            &PASSWORDS.map(|password| (login(self.active, password), password == new)),
            &[command],
        )
    }

    pub(super) fn delete_user(&self) -> Result<bool> {
        if self.guest_password().is_none() {
            return Ok(false);
        }
        self.change(
            &PASSWORDS.map(|password| (login(self.active, password), false)),
            &[format!("user delete {GUEST} --yes")],
        )
    }

    pub(super) fn guest_may_differ(&self) -> bool {
        let ledger = self.ledger();
        PASSWORDS.into_iter().any(|password| {
            let here = ledger.truth(login(self.active, password));
            here == Truth::Maybe || here != ledger.truth(login(self.standby(), password))
        })
    }

    /// Whether the guest exists and may have different passwords on the two sites. A deleted guest
    /// does not count, because the mirror has to report that difference.
    pub(super) fn guest_password_may_differ(&self) -> bool {
        self.guest_password().is_some() && self.guest_may_differ()
    }

    /// Gives the guest on the standby the password that it has on the active site, or deletes it.
    pub(super) fn repeat_guest_on_standby(&self) -> Result<()> {
        if !self.plan.has(Feature::Acls) {
            return Ok(());
        }
        let site = self.standby();
        let wanted = self.guest_password();
        self.insist(site, &format!("user delete {GUEST} --if-exists --yes"))?;
        if let Some(password) = wanted {
            if self.mirror.is_following() {
                // Otherwise the mirror could see a password that has changed only on the standby.
                pause(SYNC_MS);
            }
            self.insist(
                site,
                &format!("user create {GUEST} --if-not-exists --new-password-file {password}"),
            )?;
        }
        for password in PASSWORDS {
            self.ledger()
                .set(login(site, password), (wanted == Some(password)).into());
        }
        Ok(())
    }

    /// Makes the users that a status names equal on both sites. A recovery that has lost the
    /// metadata creates all of them anew.
    pub(super) fn repeat_users_on_standby(&self, named: &Named) -> Result<()> {
        let mut others = vec![ADMIN];
        others.extend(READERS.map(|user| (user, PASSWORDS[0])));
        others.retain(|(user, _)| named.has(user));
        for (user, password) in &others {
            self.ottla(
                self.standby(),
                &format!("user passwd {user} --new-password-file {password}"),
            )?;
        }
        if named.has(GUEST) {
            self.repeat_guest_on_standby()?;
        }
        if named.has(GUEST) || !others.is_empty() {
            pause(SYNC_MS);
        }
        Ok(())
    }

    /// Tries each password, and tries to read each topic as each user, on every node.
    pub(super) fn observe_access(&self, site: usize) -> Result<Vec<(Fact, bool)>> {
        let mut facts = Vec::new();
        for node in self
            .nodes(site)
            .into_iter()
            .filter(|_| self.plan.has(Feature::Acls))
        {
            for password in PASSWORDS {
                let opens = match self.client_as(site, (GUEST, password)).connect(node) {
                    Err(error)
                        if error.downcast_ref()
                            == Some(&ResponseError::SaslAuthenticationFailed) =>
                    {
                        false
                    }
                    other => other.map(|_| true)?,
                };
                facts.push((login(site, password), opens));
            }
            for user in READERS {
                let mut client = self.client_as(site, (user, PASSWORDS[0]));
                for topic in names() {
                    // A broker checks the permission before it looks for the topic or the offset.
                    let code = client.fetch(node, topic, 0, i64::MAX)?.error_code;
                    facts.push((
                        Fact::MayRead { user, topic },
                        code != ResponseError::TopicAuthorizationFailed.code(),
                    ));
                }
            }
        }
        Ok(facts)
    }

    /// Checks that a broker with the right settings does not let a reader change the cluster,
    /// whatever is wrong with other nodes.
    pub(super) fn check_intruder_is_refused(&self) -> Result<()> {
        let topic = CreatableTopic::default()
            .with_name(text("forbidden").into())
            .with_num_partitions(1)
            .with_replication_factor(1);
        let request = CreateTopicsRequest::default()
            .with_timeout_ms(1000)
            .with_topics(vec![topic]);
        let mut client = self.client_as(self.active, (READERS[0], PASSWORDS[0]));
        let has_authorizer = |node: &i32| {
            self.plan.has(Feature::Acls)
                && self.faults.misconfigured.is_none_or(|(id, _)| id != *node)
        };
        for node in self.nodes(self.active).into_iter().filter(has_authorizer) {
            let is_created = client
                .call(node, 7, &request)
                .is_ok_and(|answer| answer.topics.iter().any(|one| one.error_code == 0));
            ensure!(
                !is_created,
                Rule::AccessWidened.broken(format!(
                    "a user without the permission has created a topic through node {node}"
                ))
            );
        }
        Ok(())
    }
}

/// The command that removes all ACLs of a user.
pub(super) fn revocation(user: &str) -> String {
    format!("acl remove --principal {user} --if-exists --yes")
}
