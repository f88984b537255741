//! Makes a node's security out of its settings. Every file is read here, so that a wrong one stops
//! the start with its name.

use std::path::Path;
use std::sync::{Arc, Once};

use ottla_config::security::sasl::Mechanism;
use ottla_config::security::tls::{ClientAuth, QUORUM_CHOICES, Store, TlsConfig};
use ottla_config::security::{HTTP_LISTENER, ListenerSecurity};
use ottla_config::{NodeConfig, Overrides, SecurityConfig};
use ottla_metadata::Publisher;
use ottla_telemetry::clock;
use ottla_telemetry::facts::Certificate;
use ottla_telemetry::problems::{Problem, Problems};

use super::access::Access;
use super::audit::AuditLog;
use super::client::{ClientSecurity, Login};
use super::groups::UnknownGroups;
use super::jwks::{Issuer, Source};
use super::node_secret::NodeSecret;
use super::policy::{Admitted, Encryption, Policy};
use super::provider::Provider;
use super::renewal::{FollowedListener, Renewal};
use super::subject::MappingRules;
use super::tls::{ClientTls, ServerTls};
use super::users::Users;
use super::worker::Worker;
use super::{SetupError, files};

/// The security of one node.
#[derive(Debug)]
pub struct Security {
    /// One for each client listener, in their order.
    pub listeners: Vec<Arc<Policy>>,
    pub quorum: Arc<Policy>,
    /// Its encryption only: those who log in over HTTP are the users of the client listeners.
    pub http: Policy,
    /// How this node connects to the quorum's listener of others.
    pub to_quorum: ClientSecurity,
    /// How it connects to their inter-broker listener.
    pub to_brokers: ClientSecurity,
    pub access: Access,
    pub audit: Option<AuditLog>,
    /// Whether some client listener authenticates, and so HTTP does.
    pub has_logins: bool,
    renewal: Arc<Renewal>,
    issuers: Vec<Arc<Issuer>>,
    saving_keys: Once,
    reloader: Option<Worker>,
}

struct Builder<'a> {
    config: &'a SecurityConfig,
    metadata: &'a Publisher,
    problems: &'a Problems,
    secret: Option<Arc<NodeSecret>>,
    /// Where the issuers' keys are saved.
    directory: &'a Path,
    provider: Option<Arc<Provider>>,
    unknown_groups: Arc<UnknownGroups>,
    issuers: Vec<Arc<Issuer>>,
    renewal: Renewal,
    /// Follows certificates and keys; started when the first is loaded.
    reloader: Option<Worker>,
}

impl Security {
    /// Without security settings it reads nothing and starts no thread. Later failures of
    /// certificates, token keys and the audit log are reported into `problems`.
    ///
    /// # Errors
    /// [`SetupError`].
    pub fn start(
        node: &NodeConfig,
        metadata: &Publisher,
        problems: &Problems,
    ) -> Result<Arc<Self>, SetupError> {
        let config = &node.security;
        let mut builder = Builder {
            config,
            metadata,
            problems,
            secret: NodeSecret::of_node(config)?.map(Arc::new),
            directory: &node.metadata_dir,
            provider: None,
            unknown_groups: Arc::default(),
            issuers: Vec::new(),
            renewal: Renewal::new(node, metadata.clone()),
            reloader: None,
        };
        builder.start_provider()?;
        let mut listeners = Vec::new();
        let mut to_brokers = ClientSecurity::default();
        for listener in &config.listeners {
            listeners.push(Arc::new(builder.policy(listener)?));
            if listener.name == node.inter_broker_listener && node.is_clustered() {
                to_brokers = builder.dialling(listener, false)?;
            }
        }
        let has_logins = config.listeners.iter().any(ListenerSecurity::authenticates);
        let mut http = builder.policy(&ListenerSecurity {
            name: HTTP_LISTENER.to_owned(),
            tls: config.https.clone(),
            ..ListenerSecurity::default()
        })?;
        if has_logins && node.http.is_some() && http.worker.is_none() {
            http.worker = Some(handshake_worker()?);
        }
        let quorum = builder.quorum_policy()?;
        let to_quorum = builder.dialling(&config.quorum, true)?;
        if node.has_other_nodes() {
            check_node_certificate(&quorum, &config.quorum.name)?;
        }
        let renewal = Arc::new(builder.renewal);
        if !renewal.listeners.is_empty() {
            keep(
                &mut builder.reloader,
                renewal.clone().follow(problems.reporter()),
            )?;
        }
        let audit = config.audit.as_ref();
        Ok(Arc::new(Self {
            listeners,
            quorum: Arc::new(quorum),
            http,
            to_quorum,
            to_brokers,
            access: Access::of_node(node, metadata.clone()),
            audit: audit
                .map(|it| AuditLog::open(it, problems.reporter()))
                .transpose()?,
            has_logins,
            renewal,
            issuers: builder.issuers,
            saving_keys: Once::new(),
            reloader: builder.reloader,
        }))
    }

    /// Tells the node's security that the metadata is up to date. From now on it applies the ACLs
    /// to HTTP clients, uses the stores that `kafka-configs` has set, and saves the issuers' keys in
    /// its directory.
    pub fn metadata_loaded(&self) {
        self.renewal.refresh();
        self.access.loaded();
        if let Some(reloader) = &self.reloader {
            let save = |issuer: &Arc<Issuer>| reloader.keep(issuer.clone().keep_saved());
            self.saving_keys
                .call_once(|| self.issuers.iter().for_each(save));
        }
    }

    /// The identity provider, if people can sign in at this node.
    pub fn provider(&self) -> Option<&Provider> {
        let mut all = self.listeners.iter().map(|it| &it.users);
        let accepting = all.find(|it| it.config.accepts_provider)?;
        accepting.provider.as_deref()
    }

    /// The problem that a recent token has not said which groups its user has.
    pub fn unknown_groups_problem(&self) -> Option<Problem> {
        let users = &self.http.users;
        let image = users.metadata.image();
        users.unknown_groups.problem(&image, clock::mono())
    }

    /// Whether a listener lacks all keys of its issuer, and clients have no other way to log in.
    pub fn admits_nobody(&self) -> bool {
        let lacks_keys =
            |it: &Arc<Policy>| it.users.issuer.as_ref().is_some_and(|it| !it.has_keys());
        let takes_more_than_tokens = |it: &Arc<Policy>| it.takes_passwords_or_certificates();
        self.listeners.iter().any(lacks_keys) && !self.listeners.iter().any(takes_more_than_tokens)
    }

    /// Checks that this node could use the stores that its dynamic settings would name after
    /// `change`.
    ///
    /// # Errors
    /// [`SetupError`].
    pub async fn check_stores(
        &self,
        change: impl FnOnce(&mut Overrides),
    ) -> Result<(), SetupError> {
        let renewal = self.renewal.clone();
        let mut overrides = self.renewal.overrides();
        change(&mut overrides);
        let Some(reloader) = &self.reloader else {
            // The node has no TLS listener, so the check reads no file.
            return renewal.check(&overrides);
        };
        let checked = reloader.run(async move { renewal.check(&overrides) }).await;
        checked.unwrap_or_else(|| Err(SetupError::content("the node", "is stopping")))
    }

    /// For each listener with TLS, the second since 1970 at which its certificate chain expires.
    pub fn certificate_expiries(&self) -> impl Iterator<Item = (&str, i64)> {
        let listeners = self.renewal.listeners.iter();
        listeners.filter_map(|one| Some((one.listener.as_str(), one.server.validity()?.end)))
    }

    /// The certificate of each listener with TLS.
    pub fn certificates(&self) -> impl Iterator<Item = Certificate> {
        self.renewal.listeners.iter().filter_map(|one| {
            let validity = one.server.validity()?;
            Some(Certificate {
                listener: one.listener.clone(),
                expires_ms: validity.end.saturating_mul(1000),
                begins_ms: Some(validity.start.saturating_mul(1000)),
            })
        })
    }
}

/// Nodes that refuse each other's certificates would wait for a quorum for ever.
fn check_node_certificate(quorum: &Policy, listener: &str) -> Result<(), SetupError> {
    let encryption = quorum.encryption.as_ref().filter(|_| !quorum.accepts_plain);
    if encryption
        .is_some_and(|it| it.client_auth != ClientAuth::None && it.tls.is_for_servers_only())
    {
        let advice = if quorum.has_logins() {
            format!(
                "the nodes already log in there, so set listener.name.{}.ssl.client.auth=none",
                listener.to_lowercase()
            )
        } else {
            QUORUM_CHOICES.to_owned()
        };
        let problem = format!(
            "is for servers only, but the quorum's port asks nodes for a client certificate: {advice}"
        );
        return Err(SetupError::content("the certificate", problem));
    }
    Ok(())
}

/// Runs `work` on the thread that follows certificates and keys, which starts with its first work.
fn keep(
    reloader: &mut Option<Worker>,
    work: impl Future<Output = ()> + Send + 'static,
) -> Result<(), SetupError> {
    let worker = match reloader.take() {
        Some(worker) => worker,
        None => Worker::start("certificates").map_err(SetupError::Thread)?,
    };
    reloader.insert(worker).keep(work);
    Ok(())
}

fn handshake_worker() -> Result<Worker, SetupError> {
    Worker::start("handshakes").map_err(SetupError::Thread)
}

impl Builder<'_> {
    fn follow(&mut self, issuer: &Arc<Issuer>) -> Result<(), SetupError> {
        self.issuers.push(issuer.clone());
        let following = issuer.clone().follow(self.problems.reporter());
        keep(&mut self.reloader, following)
    }

    fn start_provider(&mut self) -> Result<(), SetupError> {
        let Some(config) = &self.config.provider else {
            return Ok(());
        };
        let provider = Provider::new(config, self.secret.as_deref(), self.directory)?;
        let mut listeners = self.config.listeners.iter();
        if listeners.any(|it| it.sasl.accepts_provider) {
            self.follow(&provider.issuer)?;
            let probing = provider.clone().keep_probing(self.problems.reporter());
            keep(&mut self.reloader, probing)?;
            let reporting = provider.clone().report_failures(self.problems.reporter());
            keep(&mut self.reloader, reporting)?;
        }
        self.provider = Some(provider);
        Ok(())
    }

    fn policy(&mut self, listener: &ListenerSecurity) -> Result<Policy, SetupError> {
        let encryption = listener
            .tls
            .as_ref()
            .map(|tls| self.encryption(&listener.name, tls));
        let mut issuer = None;
        if let Some(tokens) = &listener.sasl.tokens {
            let source = Source::of_listener(tokens, &listener.sasl)?;
            self.follow(issuer.insert(Issuer::new(tokens, source, self.directory)?))?;
        }
        let offered = self
            .config
            .listeners
            .iter()
            .flat_map(|one| &one.sasl.mechanisms);
        let offered_hashes = offered.filter_map(|(mechanism, _)| match mechanism {
            Mechanism::Scram(hash) => Some(*hash),
            _ => None,
        });
        let users = Users {
            config: listener.sasl.clone(),
            issuer,
            provider: self.provider.clone(),
            // On every listener: while a roll changes the inter-broker listener, nodes use
            // different ones.
            node_secret: self.secret.clone(),
            metadata: self.metadata.clone(),
            offered_hashes: offered_hashes.collect(),
            unknown_groups: self.unknown_groups.clone(),
        };
        let has_hard_work =
            listener.tls.is_some() || users.mechanisms().any(|one| one == Mechanism::Plain);
        Ok(Policy {
            encryption: encryption.transpose()?,
            requires_login: !listener.sasl.mechanisms.is_empty(),
            users,
            accepts_plain: false,
            failure_delay: self.config.failure_delay,
            login_frame_bytes: self.config.login_frame_bytes,
            admitted: Admitted::Everybody,
            operators: None,
            worker: has_hard_work.then(handshake_worker).transpose()?,
        })
    }

    /// Whoever counts as a node on the quorum's port can do anything to the cluster, whatever the
    /// ACLs say.
    fn quorum_policy(&mut self) -> Result<Policy, SetupError> {
        let config = self.config;
        let mut policy = self.policy(&config.quorum)?;
        policy.operators = Some(Access::new(config, self.metadata.clone()));
        if config.allows_unauthenticated_nodes {
            (policy.accepts_plain, policy.requires_login) = (true, false);
        } else if self.secret.is_some() {
            (policy.admitted, policy.requires_login) = (Admitted::Nodes, true);
        } else if let Some(authorizer) = config
            .authorizer
            .as_ref()
            .filter(|_| config.quorum.authenticates())
        {
            policy.admitted = Admitted::SuperUsers(authorizer.super_users.clone());
        }
        Ok(policy)
    }

    fn encryption(&mut self, listener: &str, config: &TlsConfig) -> Result<Encryption, SetupError> {
        let is_encrypted = config.identity_password.is_some() || config.key_password.is_some();
        if !is_encrypted && let Some(Store::File(with_key)) = config.identity.last() {
            files::warn_if_public(with_key);
        }
        let tls = ServerTls::server(config)?;
        self.renewal.listeners.push(FollowedListener {
            listener: listener.to_owned(),
            config: config.clone(),
            server: tls.clone(),
            client: None,
        });
        Ok(Encryption {
            rules: MappingRules::parse(&config.mapping_rules)?,
            client_auth: config.client_auth,
            tls,
        })
    }

    /// `may_be_plain`: on the way from plain to secured, this listener of other nodes may have
    /// neither TLS nor logins yet.
    fn dialling(
        &mut self,
        listener: &ListenerSecurity,
        may_be_plain: bool,
    ) -> Result<ClientSecurity, SetupError> {
        let tls = listener.tls.as_ref().map(ClientTls::client).transpose()?;
        let mut followed = self.renewal.listeners.iter_mut();
        if let Some(followed) = followed.rfind(|one| one.listener == listener.name) {
            followed.client.clone_from(&tls);
        }
        let mut way = ClientSecurity {
            tls,
            login: listener.login.clone().map(Login::Password),
            fallback: None,
        };
        let is_on_its_way = self.config.allows_unauthenticated_nodes;
        if is_on_its_way && may_be_plain && (way.tls.is_some() || way.login.is_some()) {
            way.fallback = Some(Box::default());
        }
        Ok(match &self.secret {
            Some(secret) => ClientSecurity {
                tls: way.tls.clone(),
                login: Some(Login::Node(secret.clone())),
                fallback: is_on_its_way.then(|| Box::new(way)),
            },
            None => way,
        })
    }
}
