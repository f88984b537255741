//! Makes a node's security out of its settings. Every file is read here, so that a wrong one stops the start with its name.

use std::sync::Arc;

use ottla_config::sasl::Mechanism;
use ottla_config::security::{HTTP_LISTENER, ListenerSecurity};
use ottla_config::tls::{Store, TlsConfig};
use ottla_config::{NodeConfig, SecurityConfig};
use ottla_metadata::Publisher;

use super::access::Access;
use super::audit::AuditLog;
use super::client::{ClientSecurity, Login};
use super::jwks::Issuer;
use super::node_secret::NodeSecret;
use super::policy::{Admitted, Encryption, Policy};
use super::subject::MappingRules;
use super::tls::{ClientTls, ServerTls, Tls};
use super::users::{Identity, Refusal, Users};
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
    _reloader: Option<Worker>,
}

struct Builder<'a> {
    config: &'a SecurityConfig,
    metadata: &'a Publisher,
    secret: Option<Arc<NodeSecret>>,
    /// Follows certificates and keys; started when the first is loaded.
    reloader: Option<Worker>,
}

impl Security {
    /// Without security settings it reads nothing and starts no thread.
    ///
    /// # Errors
    /// [`SetupError`].
    pub fn start(node: &NodeConfig, metadata: &Publisher) -> Result<Arc<Self>, SetupError> {
        let config = &node.security;
        let secret = config
            .secret_file
            .as_deref()
            .inspect(|path| files::warn_if_public(path));
        let mut builder = Builder {
            config,
            metadata,
            secret: secret.map(NodeSecret::read).transpose()?.map(Arc::new),
            reloader: None,
        };
        let (mut listeners, mut to_brokers) = (Vec::new(), ClientSecurity::default());
        for listener in &config.listeners {
            listeners.push(Arc::new(builder.policy(listener)?));
            if listener.name == node.inter_broker_listener && !node.peers.is_empty() {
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
        Ok(Arc::new(Self {
            listeners,
            quorum: Arc::new(builder.quorum_policy()?),
            http,
            to_quorum: builder.dialling(&config.quorum, true)?,
            to_brokers,
            access: Access::new(config, metadata.clone()),
            audit: config.audit.as_ref().map(AuditLog::open).transpose()?,
            has_logins,
            _reloader: builder.reloader,
        }))
    }

    /// Checks a password sent over HTTP: it is right if a client listener takes it.
    ///
    /// # Errors
    /// None does.
    pub async fn check_password(&self, user: &str, password: &str) -> Result<Identity, Refusal> {
        let worker = self.http.worker.as_ref();
        let mut result = Err(Refusal("no listener has passwords".to_owned()));
        let mut has_scram_users = false;
        for users in self.listeners.iter().map(|policy| &policy.users) {
            let has_own = !users.config.plain_users.is_empty();
            has_scram_users |= users.mechanisms().any(|one| {
                matches!(one, Mechanism::Scram(_)) || (one == Mechanism::Plain && !has_own)
            });
            if has_own && result.is_err() {
                result = users.check_password(user, password, worker).await;
            }
        }
        if has_scram_users && result.is_err() {
            result = self.http.users.check_password(user, password, worker).await;
        }
        result
    }

    /// The same for a token.
    ///
    /// # Errors
    /// No client listener takes it.
    pub async fn check_token(&self, token: &str) -> Result<Identity, Refusal> {
        let mut result = Err(Refusal("no listener has OAUTHBEARER".to_owned()));
        for policy in &self.listeners {
            if policy.users.issuer.is_some() && result.is_err() {
                result = policy.users.check_token(token).await;
            }
        }
        result
    }
}

fn handshake_worker() -> Result<Worker, SetupError> {
    Worker::start("handshakes").map_err(SetupError::Thread)
}

impl Builder<'_> {
    fn policy(&mut self, listener: &ListenerSecurity) -> Result<Policy, SetupError> {
        let encryption = listener
            .tls
            .as_ref()
            .map(|tls| self.encryption(&listener.name, tls));
        let issuer = listener.sasl.tokens.as_ref().map(Issuer::new).transpose()?;
        if let Some(issuer) = &issuer {
            self.keep(issuer.clone().follow())?;
        }
        let users = Users {
            config: listener.sasl.clone(),
            issuer,
            // On every listener: while a roll changes the inter-broker listener, nodes use different ones.
            node_secret: self.secret.clone(),
            metadata: self.metadata.clone(),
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
            worker: has_hard_work.then(handshake_worker).transpose()?,
        })
    }

    /// Whoever is served on the quorum's port can do anything to the cluster, whatever the ACLs say.
    fn quorum_policy(&mut self) -> Result<Policy, SetupError> {
        let config = self.config;
        let mut policy = self.policy(&config.quorum)?;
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
        Ok(Encryption {
            rules: MappingRules::parse(&config.mapping_rules)?,
            tls: self.followed(ServerTls::server(config)?, format!("listener {listener}"))?,
        })
    }

    /// `may_be_plain`: on the way from plain to secured, this listener of other nodes may have neither TLS nor logins yet.
    fn dialling(
        &mut self,
        listener: &ListenerSecurity,
        may_be_plain: bool,
    ) -> Result<ClientSecurity, SetupError> {
        let tls = listener.tls.as_ref().map(ClientTls::client).transpose()?;
        let role = format!(
            "connections to the listener {} of other nodes",
            listener.name
        );
        let mut way = ClientSecurity {
            tls: tls.map(|tls| self.followed(tls, role)).transpose()?,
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

    fn followed<T: Send + Sync + 'static>(
        &mut self,
        tls: Arc<Tls<T>>,
        role: String,
    ) -> Result<Arc<Tls<T>>, SetupError> {
        self.keep(tls.clone().follow(role))?;
        Ok(tls)
    }

    fn keep(&mut self, work: impl Future<Output = ()> + Send + 'static) -> Result<(), SetupError> {
        let reloader = match self.reloader.take() {
            Some(reloader) => reloader,
            None => Worker::start("certificates").map_err(SetupError::Thread)?,
        };
        self.reloader.insert(reloader).keep(work);
        Ok(())
    }
}
