//! `ottla login --status`.

use super::saved::Status;
use crate::value::rfc3339;

pub(super) fn text(profile: &str, status: &Status) -> String {
    let user = &status.user;
    let groups = match &user.groups_unknown {
        Some(reason) => format!("unknown: {reason}"),
        None if user.groups.is_empty() => "none".to_owned(),
        None => user.groups.join("\n         "),
    };
    let end = match (status.is_renewed, status.ends_ms) {
        (true, Some(end)) => format!(
            "{} at the latest, or when the provider ends it",
            rfc3339(end)
        ),
        (true, None) => {
            "30 days after the sign-in at the latest, or when the provider ends it".to_owned()
        }
        (false, _) => format!(
            "{}, because it cannot be renewed",
            rfc3339(status.expires_ms)
        ),
    };
    let text = format!(
        "profile  {profile}\nuser     {}\ngroups   {groups}\nends     {end}",
        user.principal
    );
    crate::printable_lines(&text)
}
