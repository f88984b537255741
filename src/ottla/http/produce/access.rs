//! Whether a node accepts records from a client over HTTP, before logins and ACLs are looked at.
//! Pure.

use super::refusal::{Code, Refusal};
use crate::config::http_produce::Mode;
use crate::config::registry::AnonymousAccess;
use crate::metadata::feature::Feature;

#[derive(Clone, Copy, Debug)]
pub(super) struct Facts {
    /// The cluster's feature level.
    pub(super) level: u16,
    pub(super) mode: Mode,
    pub(super) has_logins: bool,
    /// The client is on the node's machine.
    pub(super) is_local: bool,
    /// The client's address may not connect to the Kafka port.
    pub(super) is_shut_out: bool,
}

impl Facts {
    pub(super) fn judge(self) -> Result<(), Refusal> {
        if self.is_shut_out {
            return Err(Code::Denied.because(
                "Your address may not produce, because max.connections.per.ip or its overrides allow it no connection.",
            ));
        }
        let feature = Feature::HttpProduce;
        if feature.needs_upgrade_from(self.level) {
            let too_low = feature.refusal().at(self.level);
            return Err(Code::Disabled.because(format!("{too_low} and set http.produce")));
        }
        if !feature.exists_at(self.level) {
            return Err(Code::Unavailable.because(
                "Producing over HTTP starts once all of the cluster's first nodes have started.",
            ));
        }
        match self.mode {
            Mode::Off => Err(Code::Disabled.because(
                "Producing over HTTP is turned off: run `ottla broker config set http.produce=auto`.",
            )),
            Mode::Auto if self.is_stranger() => Err(Code::Disabled.because(
                "This cluster has no logins, so only the node's own machine may produce over HTTP: set \
                 http.produce=on to open it to everyone who can reach it.",
            )),
            Mode::Auto | Mode::On => Ok(()),
        }
    }

    /// Whether a request with schemas may register them. It is refused if the registry's own API
    /// would not show them to the client.
    pub(super) fn may_register(self, anonymous: AnonymousAccess) -> Result<bool, Refusal> {
        match anonymous {
            AnonymousAccess::None if self.is_stranger() => Err(Code::Denied.because(
                "This cluster has no logins, so only the node's own machine may use its schemas over HTTP: set \
                 schema.registry.anonymous=read or write.",
            )),
            AnonymousAccess::Read if self.is_stranger() => Ok(false),
            _ => Ok(true),
        }
    }

    fn is_stranger(self) -> bool {
        !self.has_logins && !self.is_local
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_level_the_setting_and_the_client_decide() {
        let disabled = Some(Code::Disabled);
        for (level, mode, has_logins, is_local, expected) in [
            (22, Mode::Auto, false, true, None),
            (22, Mode::Auto, false, false, disabled),
            (22, Mode::Auto, true, false, None),
            (22, Mode::On, false, false, None),
            (22, Mode::Off, true, true, disabled),
            (21, Mode::On, true, true, disabled),
            (0, Mode::On, true, true, Some(Code::Unavailable)),
        ] {
            let facts = Facts {
                level,
                mode,
                has_logins,
                is_local,
                is_shut_out: false,
            };
            assert_eq!(facts.judge().err().map(|it| it.code), expected, "{facts:?}");
        }
    }

    #[test]
    fn a_stranger_gets_no_more_from_the_registry_than_by_its_own_api() {
        for (has_logins, is_local, anonymous, expected) in [
            (false, false, AnonymousAccess::None, Err(Code::Denied)),
            (false, false, AnonymousAccess::Read, Ok(false)),
            (false, false, AnonymousAccess::Write, Ok(true)),
            (false, true, AnonymousAccess::None, Ok(true)),
            (true, false, AnonymousAccess::Read, Ok(true)),
        ] {
            let facts = Facts {
                level: 22,
                mode: Mode::On,
                has_logins,
                is_local,
                is_shut_out: false,
            };
            let judged = facts.may_register(anonymous).map_err(|it| it.code);
            assert_eq!(judged, expected, "{facts:?} {anonymous:?}");
        }
    }
}
