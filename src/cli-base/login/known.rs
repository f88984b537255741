//! The consoles that a profile knows (docs/formats/sign-in.md). They outlast its login, so that a
//! person can sign in again while the profile's own console is down.
//!
//! A cluster can list any URL, also another cluster's. So a listed console is used only if its own
//! list has a *confirmed* one: the profile's own, or one that has passed this check for a grant.

use std::fs;

use anyhow::Result;

use super::console::{Console, ConsoleUrl, Trust};
use crate::private_file;
use crate::profile::{LOGIN, LoginFiles, Profile};

const CONFIRMED: &str = " confirmed";

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Known {
    /// The URLs of the last grant, or the profile's own if there are none.
    pub(super) listed: Vec<ConsoleUrl>,
    /// The profile's own comes first.
    pub(super) confirmed: Vec<ConsoleUrl>,
}

/// The URL that the profile names.
pub(super) fn own(profile: &Profile) -> Option<ConsoleUrl> {
    profile.get(LOGIN)?.parse().ok()
}

impl Known {
    pub(super) fn only(own: &ConsoleUrl) -> Self {
        Self {
            listed: vec![own.clone()],
            confirmed: vec![own.clone()],
        }
    }

    /// The URLs of another `own` do not count, in case the profile has been edited.
    pub(super) fn read(files: &LoginFiles, own: &ConsoleUrl) -> Self {
        let text = fs::read_to_string(&files.consoles).unwrap_or_default();
        let mut lines = text.lines();
        let mut known = Self::only(own);
        if lines.next() != Some(&own.to_string()) {
            return known;
        }
        let mut listed = Vec::new();
        for line in lines {
            let confirmed = line.strip_suffix(CONFIRMED);
            if let Ok(url) = confirmed.unwrap_or(line).parse::<ConsoleUrl>() {
                if confirmed.is_some() && url != *own {
                    known.confirmed.push(url.clone());
                }
                listed.push(url);
            }
        }
        if !listed.is_empty() {
            known.listed = listed;
        }
        known
    }

    pub(super) fn of_profile(profile: &Profile) -> Option<Self> {
        Some(Self::read(&profile.login_files(), &own(profile)?))
    }

    pub(super) fn has(&self, url: &ConsoleUrl) -> bool {
        self.listed.contains(url) || self.confirmed.contains(url)
    }

    pub(super) fn console(&self, url: &ConsoleUrl, trust: Option<Trust>) -> Console {
        Console::new(url.clone(), trust).beside(self.confirmed.clone())
    }
}

/// Saves the URLs that `granter` has `listed`. A node of release 0.1.7 lists none, which changes
/// nothing.
pub(super) fn learn(
    files: &LoginFiles,
    own: &ConsoleUrl,
    granter: &ConsoleUrl,
    listed: &[String],
) -> Result<()> {
    let before = Known::read(files, own);
    let mut text = format!("{own}\n");
    for url in listed.iter().filter_map(|it| it.parse::<ConsoleUrl>().ok()) {
        let is_confirmed = url == *granter || before.confirmed.contains(&url);
        let mark = if is_confirmed { CONFIRMED } else { "" };
        text.extend([url.to_string().as_str(), mark, "\n"]);
    }
    if listed.is_empty() || fs::read_to_string(&files.consoles).is_ok_and(|it| it == text) {
        return Ok(());
    }
    private_file::write(&files.consoles, &text)
}
