//! Creates a cluster's first users: the administrator, and any users that Bitnami's environment
//! variables define.
//!
//! Every node that has the passwords asks the controller to create the users. The controller does
//! so only once, so a deleted user does not come back. The administrator's password is not read
//! after that, so its file can be removed after the first start.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::oneshot;
use tokio::task::LocalSet;

use super::StartError;
use super::quorum::QuorumThread;
use crate::broker::Broker;
use crate::broker::request::context::ConnectionContext;
use crate::broker::request::dispatch::Dispatcher;
use crate::broker::threads::core::Core;
use crate::config::security::PasswordSource;
use crate::config::{Secret, SecurityConfig};
use crate::metadata::MetadataImage;
use crate::metadata::credential::ScramHash;
use crate::metadata::feature::Feature;
use crate::metadata::image::HAD_FIRST_USERS;
use crate::security::scram::{ITERATIONS, SaltedPassword};
use crate::security::{access, files, nonce, principal};
use crate::wire::messages::alter_user_scram_credentials::{
    AlterUserScramCredentialsRequest, ScramCredentialUpsertion,
};

/// How often to check whether the cluster's feature level allows creating users yet.
const FEATURE_POLL_INTERVAL: Duration = Duration::from_millis(50);
const CREATION_RETRY_DELAY: Duration = Duration::from_millis(500);
/// How long startup waits for the users to be created.
const CREATION_TIMEOUT: Duration = Duration::from_secs(10);

/// Initial users that have not been created yet, and the request that creates them.
struct PendingUsers {
    /// The principal that sends the request: `FIRST_START` to create the administrator, or
    /// `FIRST_USERS` to create the other initial users.
    principal: &'static str,
    request: AlterUserScramCredentialsRequest<'static>,
    needs_no_creation: Box<dyn Fn(&MetadataImage) -> bool + Send>,
}

/// Creates the cluster's initial users on a background thread, and waits up to `CREATION_TIMEOUT`
/// for that thread. If the feature level does not support users yet, this returns at once, and the
/// thread creates the users after the cluster's upgrade.
pub(super) fn create(broker: &Arc<Broker>, quorum: &QuorumThread) -> Result<(), StartError> {
    let image = broker.metadata.image();
    let wanted = pending_users(&broker.config.security, &image)?;
    if wanted.is_empty() {
        return Ok(());
    }
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .build();
    let runtime = runtime.map_err(StartError::Thread)?;
    let (created, is_created) = oneshot::channel();
    let weak = Arc::downgrade(broker);
    let run = move || {
        LocalSet::new().block_on(&runtime, async {
            let core = Core::start();
            while let Some(broker) = weak.upgrade() {
                let image = broker.metadata.image();
                let Some(next) = wanted.iter().find(|one| !(one.needs_no_creation)(&image)) else {
                    let _ = created.send(());
                    return;
                };
                let mut pause = FEATURE_POLL_INTERVAL;
                if image.supports(Feature::Security) {
                    let connection = ConnectionContext::of_node(next.principal);
                    Dispatcher::new(broker.clone(), core.clone(), connection)
                        .ask(&next.request)
                        .await;
                    let image = broker.metadata.image();
                    if (next.needs_no_creation)(&image) {
                        if next.principal == principal::FIRST_USERS {
                            tracing::info!("created the users that Bitnami's variables name");
                        } else if let Some(user) = image.users().administrator() {
                            tracing::info!(user, "created the cluster's first administrator");
                        }
                        continue;
                    }
                    pause = CREATION_RETRY_DELAY;
                }
                drop(broker);
                tokio::time::sleep(pause).await;
            }
        });
    };
    let thread = std::thread::Builder::new().name("first-users".to_owned());
    thread.spawn(run).map_err(StartError::Thread)?;
    if image.supports(Feature::Security) {
        quorum.block_on_with_timeout(CREATION_TIMEOUT, async { drop(is_created.await) });
    }
    Ok(())
}

/// Lists the users that still have to be created. The administrator comes first, so that no other
/// user takes its name.
fn pending_users(
    config: &SecurityConfig,
    image: &MetadataImage,
) -> Result<Vec<PendingUsers>, StartError> {
    let mut wanted = Vec::new();
    if let Some(administrator) = &config.administrator
        && image.users().administrator() != Some(administrator.user.as_str())
    {
        let user = administrator.user.clone();
        if let Some(obstacle) =
            access::obstacle_to_administrator(&user, config.authorizer.as_ref(), image)
        {
            tracing::warn!(
                "the initial password of {user} is not used, because {obstacle}: remove it from this \
                 node's settings; `ottla user create --secret-file` needs no administrator"
            );
        } else {
            let password = match &administrator.password {
                PasswordSource::Given(password) => password.clone(),
                PasswordSource::File(path) => files::read_secret(path)?,
            };
            if files::has_stray_space(&password) {
                tracing::warn!(
                    "the first administrator's password has leading or trailing spaces, or a second line, which count as part of it"
                );
            }
            let request = scram_upsert_request(&[(administrator.user.clone(), password)]);
            wanted.push(PendingUsers {
                principal: principal::FIRST_START,
                request,
                needs_no_creation: Box::new(move |image: &MetadataImage| {
                    image.obstacle_to_administrator(&user).is_some()
                }),
            });
        }
    }
    let needs_no_creation = |image: &MetadataImage| image.has_mark(HAD_FIRST_USERS);
    if !config.first_users.is_empty() && !needs_no_creation(image) {
        let request = scram_upsert_request(&config.first_users);
        wanted.push(PendingUsers {
            principal: principal::FIRST_USERS,
            request,
            needs_no_creation: Box::new(needs_no_creation),
        });
    }
    Ok(wanted)
}

fn scram_upsert_request(users: &[(String, Secret)]) -> AlterUserScramCredentialsRequest<'static> {
    let upsertion = |(user, password): &(String, Secret), hash: ScramHash| {
        let salt = nonce().into_bytes();
        let iterations = *ITERATIONS.start();
        let salted = SaltedPassword::derive(hash, password.expose().as_bytes(), &salt, iterations);
        ScramCredentialUpsertion {
            name: user.clone().into(),
            mechanism: hash.code(),
            iterations: iterations.cast_signed(),
            salt: salt.into(),
            salted_password: salted.bytes().to_vec().into(),
        }
    };
    let upsertions = users
        .iter()
        .flat_map(|user| ScramHash::ALL.map(|hash| upsertion(user, hash)));
    AlterUserScramCredentialsRequest {
        deletions: Vec::new(),
        upsertions: upsertions.collect(),
    }
}
