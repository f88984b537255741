//! Remembers the last user whose groups were unknown, for the cluster's health.

use std::sync::Arc;
use std::time::Duration;

use ottla_config::security::acl_groups::{CLAIM, ISSUERS, KEYS, value};
use ottla_metadata::MetadataImage;
use ottla_platform::sync::Mutex;
use ottla_storage::time::MonoMillis;
use ottla_telemetry::problems::{Code, Problem};

use crate::principal::group_name;
use crate::shortened;

const REPORTED_FOR: Duration = Duration::from_hours(1);

#[derive(Debug, Default)]
pub(crate) struct UnknownGroups(Mutex<Option<Case>>);

#[derive(Debug)]
struct Case {
    principal: Arc<str>,
    /// The issuer, if the settings omit it. Otherwise the token lacks the claim.
    omitted_issuer: Option<Arc<str>>,
    settings: [Option<String>; 2],
    at: MonoMillis,
}

fn settings(image: &MetadataImage) -> [Option<String>; 2] {
    KEYS.map(|key| value(image, key).map(str::to_owned))
}

impl UnknownGroups {
    pub(crate) fn note(
        &self,
        image: &MetadataImage,
        now: MonoMillis,
        principal: Arc<str>,
        omitted_issuer: Option<Arc<str>>,
    ) {
        *self.0.lock() = Some(Case {
            principal,
            omitted_issuer,
            settings: settings(image),
            at: now,
        });
    }

    /// A change of the settings ends the problem, because it may be the cure.
    pub(crate) fn problem(&self, image: &MetadataImage, now: MonoMillis) -> Option<Problem> {
        let mut last = self.0.lock();
        last.take_if(|it| now.since(it.at) >= REPORTED_FOR || it.settings != settings(image));
        let case = last.as_ref()?;
        let claim = value(image, CLAIM)?;
        let cause = match &case.omitted_issuer {
            Some(issuer) => format!(
                "{ISSUERS} lacks {}, so the claim {claim:?} does not count",
                shortened(issuer)
            ),
            None => format!("the token lacks the claim {claim:?} that {CLAIM} names"),
        };
        let user = shortened(&case.principal);
        let message =
            format!("every Deny for a group applies to {user}, and no Allow, because {cause}");
        drop(last);
        let mut acls = image.acls().iter();
        acls.any(|it| group_name(&it.principal).is_some())
            .then(|| Problem::new(Code::GroupsUnknown, message))
    }
}
