//! Decides which ACLs a mirror keeps in this cluster. Pure.
//!
//! X5: a mirror grants nothing on a topic that is local or left out, and every Allow that it copies
//! comes with the Denies that limit it. If a Deny for a group would stop nobody here, the Allows that
//! it limits are withheld.
//!
//! - `copies` judges each ACL of the source. `remains` judges each ACL that the mirror owns but no
//!   longer copies.
//! - A mirror removes only the ACLs that it owns. It owns those that it has created, and after a
//!   reversal also those that both clusters have.

mod copies;
mod patterns;
mod remains;

use std::collections::BTreeSet;

use ottla_metadata::acl::{Acl, Permission, ResourceType};
use ottla_metadata::image::AclsImage;
use ottla_metadata::mirror::MirrorHistory;
use ottla_platform::collect::CollectTree as _;

use self::copies::Verdict;
use self::patterns::{covers_any, implying, is_for_group, literals};
use self::remains::Removal;
use crate::selection::Selection;

pub(crate) type Names<'a> = BTreeSet<&'a str>;

/// The scope of a mirror in this cluster: the topics and ACLs that its decisions depend on.
pub(crate) struct Reach<'a> {
    pub(crate) selection: &'a Selection,
    /// The topics that follow the source, or are about to.
    pub(crate) followed: &'a Names<'a>,
    pub(crate) promoted: &'a Names<'a>,
    /// All other non-internal topics of this cluster.
    pub(crate) local: Names<'a>,
    pub(crate) existing: &'a AclsImage,
    /// The ACLs that the mirror has so far, sorted.
    pub(crate) owned: &'a [Acl],
    pub(crate) history: &'a MirrorHistory,
    pub(crate) is_creation: bool,
}

/// The new ACL lists for the mirror and its history, and the messages for the operator.
#[derive(Default)]
pub(crate) struct Choice {
    pub(crate) owned: BTreeSet<Acl>,
    pub(crate) inherited: BTreeSet<Acl>,
    pub(crate) shared: BTreeSet<Acl>,
    /// How many ACLs apply here because the source has them.
    pub(crate) copy_count: usize,
    pub(crate) notes: Vec<String>,
    pub(crate) differences: Vec<String>,
}

/// A set of ACLs that should apply here, with notes that explain the choice.
#[derive(Default)]
struct Chosen {
    acls: BTreeSet<Acl>,
    notes: Vec<String>,
}

/// The groups that users have at the source, but may not have here.
#[derive(Clone, Copy)]
pub(crate) enum Lack {
    Groups,
    Subgroups,
}

impl Lack {
    fn voids(self, acl: &Acl) -> bool {
        match self {
            Self::Groups => acl.permission == Permission::Deny && is_for_group(acl),
            Self::Subgroups => ottla_config::security::acl_groups::denies_subgroups(acl),
        }
    }

    const fn cure(self) -> &'static str {
        match self {
            Self::Groups => {
                "give acl.groups.claim and acl.groups.issuers the values that the source has"
            }
            Self::Subgroups => "run `ottla cluster upgrade`",
        }
    }
}

impl Reach<'_> {
    /// Chooses the ACLs for one sync.
    pub(crate) fn choose(&self, source: &BTreeSet<&Acl>, lack: Option<Lack>) -> Choice {
        let is_void = |acl: &&Acl| lack.is_some_and(|it| it.voids(acl));
        let void_denies: Vec<_> = source.iter().copied().filter(is_void).collect();
        let copies = self.copies(source, &void_denies, lack.map_or("", Lack::cure));
        let remains = self.remains(source, &copies.acls);
        let needed = copies
            .acls
            .iter()
            .filter(|it| !self.is_redundant(it, &copies.acls, &remains.acls));
        let kept: BTreeSet<&Acl> = needed.chain(&remains.acls).collect_tree();

        let mut choice = Choice {
            shared: self.shared(&copies.acls, &kept),
            copy_count: copies.acls.len(),
            notes: [copies.notes, remains.notes].concat(),
            ..Choice::default()
        };
        for &acl in &kept {
            let is_taken_over = source.contains(acl) && self.takes_over(acl);
            if self.is_local(acl) && !is_taken_over {
                continue;
            }
            choice.owned.insert(acl.clone());
            if is_taken_over || self.is_inherited(acl) {
                choice.inherited.insert(acl.clone());
            }
        }
        for acl in self.existing.iter() {
            if acl.permission == Permission::Allow && self.is_local(acl) && !kept.contains(acl) {
                self.report_local_right(acl, &mut choice);
            }
        }
        choice
    }

    /// Decides which ACLs a reversal takes over. `removed` has the texts of those that the source
    /// has removed since its promotion.
    pub(crate) fn adopt(&self, source: &BTreeSet<&Acl>, removed: &BTreeSet<String>) -> Choice {
        let was_at_source = |acl: &Acl| source.contains(acl) || removed.contains(&acl.to_string());
        let mut choice = Choice::default();
        for acl in self.existing.iter().filter(|it| self.concerns(it)) {
            let evidence = if was_at_source(acl) {
                vec![acl.clone()]
            } else if acl.permission == Permission::Allow {
                // The source's mirror may have narrowed this Allow to literal ACLs.
                literals(acl, self.followed).filter(was_at_source).collect()
            } else {
                // Splitting a Deny would lift it from the topics that do not exist yet.
                Vec::new()
            };
            if evidence.is_empty() {
                choice.notes.push(format!(
                    "only this cluster has the ACL \"{acl}\", which stays, because nothing shows \
                     that the source has removed it"
                ));
                continue;
            }
            choice.owned.insert(acl.clone());
            choice.inherited.insert(acl.clone());
            choice.shared.extend(evidence);
        }
        choice
    }

    /// Returns the copies of the source's ACLs that should apply here.
    fn copies(&self, source: &BTreeSet<&Acl>, void_denies: &[&Acl], cure: &str) -> Chosen {
        let mut chosen = Chosen::default();
        // Process the Allows first, because they determine the topics that a Deny must cover.
        for permission in [Permission::Allow, Permission::Deny] {
            let allows: Vec<_> = chosen.acls.iter().cloned().collect();
            for acl in source.iter().filter(|it| it.permission == permission) {
                let verdict = self.judge(acl, &allows);
                if self.stops_producers(acl) && !matches!(verdict, Verdict::Fence(_)) {
                    chosen.notes.push(format!(
                        "the ACL \"{acl}\" applies here too: if it is only a fence for the \
                         source's producers, remove it after the promotion"
                    ));
                }
                if let Some(reason) = verdict.reason() {
                    chosen.notes.push(format!("the ACL \"{acl}\" {reason}"));
                }
                let mut copies = verdict.into_copies(acl);
                if let Some(deny) = self.withhold(&mut copies, void_denies) {
                    chosen.notes.push(format!(
                        "the ACL \"{acl}\" is not copied where \"{deny}\" limits it, because that would stop nobody here: {cure}"
                    ));
                }
                chosen.acls.extend(copies);
            }
        }
        chosen
    }

    /// Returns the ACLs, or parts of ACLs, that the mirror keeps although they are not among the
    /// `copies`.
    fn remains(&self, source: &BTreeSet<&Acl>, copies: &BTreeSet<Acl>) -> Chosen {
        let mut chosen = Chosen::default();
        let removal = Removal::new(self, source);
        for acl in self.owned {
            if self.existing.contains(acl) && !copies.contains(acl) {
                let remains = removal.judge(acl);
                chosen.notes.extend(remains.note(acl));
                chosen.acls.extend(remains.into_acls(acl));
            }
        }
        chosen
    }

    /// Whether a new copy only repeats a wider ACL that stays here and that the source lacks. After
    /// a reversal, such a copy is the narrowed form of this cluster's own ACL.
    fn is_redundant(&self, copy: &Acl, copies: &BTreeSet<Acl>, remains: &BTreeSet<Acl>) -> bool {
        let may_be_narrowed = self.history.is_reversal && copy.resource_type == ResourceType::Topic;
        if !may_be_narrowed || self.existing.contains(copy) {
            return false;
        }
        implying(self.existing, copy).any(|wider| {
            let stays = self.is_local(wider) || remains.contains(wider);
            stays && !copies.contains(wider)
        })
    }

    /// Whether a reversed mirror takes over this ACL of the source. It does so the first time that
    /// it finds the ACL in both clusters, because a reversal below feature level 16 may not have
    /// taken over any ACLs. If both clusters had the ACL earlier and the mirror does not own it, an
    /// operator has made it local with `ottla acl add`.
    fn takes_over(&self, acl: &Acl) -> bool {
        let is_newly_shared = self.is_local(acl) && !self.was_shared(acl);
        self.history.is_reversal && is_newly_shared && self.concerns(acl)
    }

    /// Returns the ACLs that the history records as shared. If one of them is missing later, a
    /// reversal assumes that an operator has removed it.
    fn shared(&self, copies: &BTreeSet<Acl>, kept: &BTreeSet<&Acl>) -> BTreeSet<Acl> {
        let mut shared = copies.clone();
        // A promoted topic's ACLs no longer follow the source, but a reversal has to know them.
        for acl in &self.history.shared_acls {
            let is_replaced_by_mirror = self.owns(acl) && !kept.contains(acl);
            if is_replaced_by_mirror {
                shared.extend(literals(acl, self.promoted));
            } else if covers_any(acl, self.promoted) {
                shared.insert(acl.clone());
            }
        }
        shared
    }

    /// Reports an Allow that the source lacks and that the mirror may not remove.
    fn report_local_right(&self, acl: &Acl, choice: &mut Choice) {
        if self.history.is_reversal && self.concerns(acl) {
            choice.differences.push(format!(
                "only the copy has the ACL \"{acl}\": if the source has revoked it, remove it from \
                 the copy with `ottla acl remove`, because a switch would grant it again"
            ));
        } else if covers_any(acl, self.followed) {
            choice.notes.push(format!(
                "the ACL \"{acl}\" grants a right on a mirrored topic that the source does not \
                 grant: remove it here if it was revoked there"
            ));
        }
    }

    fn owns(&self, acl: &Acl) -> bool {
        self.existing.contains(acl) && self.owned.binary_search(acl).is_ok()
    }

    /// Whether the ACL exists here and the mirror does not own it.
    fn is_local(&self, acl: &Acl) -> bool {
        self.existing.contains(acl) && self.owned.binary_search(acl).is_err()
    }

    fn is_inherited(&self, acl: &Acl) -> bool {
        self.history.inherited_acls.binary_search(acl).is_ok()
    }

    fn was_shared(&self, acl: &Acl) -> bool {
        self.history.shared_acls.binary_search(acl).is_ok()
    }
}
