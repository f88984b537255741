//! Gives a cluster without users its first one, so that somebody can log in and create the others.
//!
//! Every node that has the password asks for it; the controller makes it once. The password is read only while there is no user, so its
//! file can be removed after the first start.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::oneshot;
use tokio::task::LocalSet;

use super::StartError;
use super::quorum::QuorumThread;
use crate::broker::Broker;
use crate::broker::context::ConnectionContext;
use crate::broker::core::Core;
use crate::broker::dispatch::Dispatcher;
use crate::config::Secret;
use crate::config::security::PasswordSource;
use crate::metadata::credential::ScramHash;
use crate::metadata::record::SECURITY_SINCE;
use crate::security::scram::{ITERATIONS, SaltedPassword};
use crate::security::{files, nonce, principal};
use crate::wire::messages::alter_user_scram_credentials::{
    AlterUserScramCredentialsRequest, ScramCredentialUpsertion,
};

/// Between two looks at the metadata.
const PAUSE: Duration = Duration::from_millis(50);
const RETRY_AFTER: Duration = Duration::from_millis(500);
/// How long the start waits for the user.
const PATIENCE: Duration = Duration::from_secs(10);

/// Returns once the user exists, or at once if the cluster's level has no users yet: it is then created when the level comes.
pub(super) fn create(broker: &Arc<Broker>, quorum: &QuorumThread) -> Result<(), StartError> {
    let image = broker.metadata.image();
    let Some(wanted) = broker
        .config
        .security
        .administrator
        .as_ref()
        .filter(|_| image.users().is_empty())
    else {
        return Ok(());
    };
    let password = match &wanted.password {
        PasswordSource::Given(password) => password.clone(),
        PasswordSource::File(path) => files::read_secret(path)?,
    };
    let request = request(&wanted.user, &password);
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .build();
    let runtime = runtime.map_err(StartError::Thread)?;
    let ((created, is_created), weak) = (oneshot::channel(), Arc::downgrade(broker));
    let run = move || {
        LocalSet::new().block_on(&runtime, async {
            let core = Core::start();
            while let Some(broker) = weak.upgrade() {
                let image = broker.metadata.image();
                if !image.users().is_empty() {
                    let _ = created.send(());
                    return;
                }
                let mut pause = PAUSE;
                if image.feature_level() >= SECURITY_SINCE {
                    let connection = ConnectionContext::of_node(principal::FIRST_START);
                    Dispatcher::new(broker.clone(), core.clone(), connection)
                        .ask(&request)
                        .await;
                    if let Some(user) = broker.metadata.image().users().administrator() {
                        tracing::info!(user, "the cluster has its first administrator");
                        continue;
                    }
                    pause = RETRY_AFTER;
                }
                drop(broker);
                tokio::time::sleep(pause).await;
            }
        });
    };
    let thread = std::thread::Builder::new().name("first-admin".to_owned());
    thread.spawn(run).map_err(StartError::Thread)?;
    if image.feature_level() >= SECURITY_SINCE {
        quorum.wait_at_most(PATIENCE, async { drop(is_created.await) });
    }
    Ok(())
}

fn request(user: &str, password: &Secret) -> AlterUserScramCredentialsRequest<'static> {
    let upsertion = |hash: ScramHash| {
        let (salt, iterations) = (nonce().into_bytes(), *ITERATIONS.start());
        let salted = SaltedPassword::derive(hash, password.expose().as_bytes(), &salt, iterations);
        ScramCredentialUpsertion {
            name: user.to_owned().into(),
            mechanism: hash.code(),
            iterations: iterations.cast_signed(),
            salt: salt.into(),
            salted_password: salted.bytes().to_vec().into(),
        }
    };
    AlterUserScramCredentialsRequest {
        deletions: Vec::new(),
        upsertions: ScramHash::ALL.map(upsertion).into(),
    }
}
