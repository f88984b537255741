//! JAAS configurations: the line of `sasl.jaas.config`, as in
//! `some.LoginModule required name="value" other=value;`, and files, which group such lines into
//! sections.
//!
//! No error repeats an option, because options hold passwords.

mod jvm;
mod syntax;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use crate::ConfigError;
use crate::keys::security_keys;
use crate::listener::conflict;
use crate::source::file;
use crate::suggest::distance;

pub use jvm::JvmOptions;

pub(crate) type Options = BTreeMap<String, String>;

/// One login module with its options.
pub(crate) struct Module {
    class: String,
    options: Options,
}

impl Module {
    /// The name of the class without its package.
    fn kind(&self) -> &str {
        self.class.rsplit('.').next().unwrap_or_default()
    }

    /// Whether ottla implements this module. It implements only Kafka's own modules, because any
    /// other would check passwords somewhere else.
    fn has_equivalent(&self) -> bool {
        let own = self.class.strip_prefix("org.apache.kafka.common.security.");
        let modules = [
            "plain.PlainLoginModule",
            "scram.ScramLoginModule",
            "oauthbearer.OAuthBearerLoginModule",
        ];
        !self.class.contains('.') || own.is_some_and(|own| modules.contains(&own))
    }

    fn refusal(&self, key: &str) -> ConfigError {
        let class = &self.class;
        ConfigError::refused(
            key,
            format!(
                "names {class}, a Java class that ottla has no equivalent of: use Kafka's \
                 PlainLoginModule, ScramLoginModule or OAuthBearerLoginModule"
            ),
        )
    }
}

/// Parses a `sasl.jaas.config` line, which must have exactly one module, and returns its options.
pub(crate) fn options(line: &str) -> Result<Options, ConfigError> {
    let modules = syntax::line(line).unwrap_or_default();
    match <[Module; 1]>::try_from(modules) {
        Ok([module]) if module.has_equivalent() => Ok(module.options),
        Ok([module]) => Err(module.refusal(security_keys::SASL_JAAS_CONFIG.name)),
        Err(modules) if modules.is_empty() => Err(conflict(
            security_keys::SASL_JAAS_CONFIG,
            "is not of the form `CLASS required name=\"value\" ...;`: check its quotes".to_owned(),
        )),
        Err(_) => Err(conflict(
            security_keys::SASL_JAAS_CONFIG,
            "has several login modules: give each mechanism its own line, in \
             listener.name.LISTENER.MECHANISM.sasl.jaas.config"
                .to_owned(),
        )),
    }
}

/// A JAAS file.
pub(crate) struct File {
    path: PathBuf,
    sections: BTreeMap<String, Vec<Module>>,
}

impl File {
    pub(crate) fn read(path: &Path) -> Result<Self, ConfigError> {
        let sections = syntax::sections(&file::read_text(path)?).map_err(|line| {
            let reason = format!(
                "line {line} does not fit the form `SECTION {{ CLASS required name=\"value\" \
                 ...; }};`: check its quotes and semicolons"
            );
            file::syntax(path, &reason)
        })?;
        let path = path.to_owned();
        Ok(Self { path, sections })
    }

    /// The options for a mechanism in the first of `sections` that exists. `kind` is the name of
    /// the mechanism's module. If several such modules have an option, the first one counts, as in
    /// Kafka.
    pub(crate) fn options(
        &self,
        sections: &[&str],
        kind: &str,
        jvm: &JvmOptions,
    ) -> Result<Option<Options>, ConfigError> {
        let place = self.path.display().to_string();
        if let Some(own) = sections
            .first()
            .filter(|own| !self.sections.contains_key(**own))
        {
            // Sections that differ in a digit belong to different listeners.
            let is_typo = |name: &&String| {
                !name.contains(|c: char| c.is_ascii_digit())
                    && distance(&name.to_ascii_lowercase(), &own.to_ascii_lowercase()) <= 1
            };
            if let Some(name) = self.sections.keys().find(is_typo) {
                return Err(ConfigError::refused(
                    &place,
                    format!("the section {name} would have no effect; did you mean {own}?"),
                ));
            }
        }
        let mut found = sections.iter().filter_map(|name| self.sections.get(*name));
        let Some(modules) = found.find(|modules| !modules.is_empty()) else {
            return Ok(None);
        };
        // The Kerberos module is ignored, because it belongs to GSSAPI, which no listener offers.
        let mut foreign = modules.iter().filter(|one| !one.has_equivalent());
        if let Some(module) = foreign.find(|one| one.kind() != "Krb5LoginModule") {
            return Err(module.refusal(&place));
        }
        let own = modules
            .iter()
            .rev()
            .filter(|one| one.kind() == kind || !one.class.contains('.'));
        let options = own.flat_map(|one| &one.options).map(|(name, value)| {
            let value = jvm.expand(value).ok_or_else(|| {
                let reason = format!(
                    "the option {name} has a placeholder that no -D option in KAFKA_OPTS defines; \
                     config providers do not apply to JAAS files"
                );
                ConfigError::refused(&place, reason)
            })?;
            Ok((name.clone(), value))
        });
        options.collect::<Result<_, _>>().map(Some)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_are_read_with_and_without_quotes() {
        let line = "Module required \\\n username = 'al ice' /* who */ password=\"p;\\\"=//\" user_bob=plain ;";
        let expected = [
            ("password", "p;\"=//"),
            ("user_bob", "plain"),
            ("username", "al ice"),
        ];
        let expected = expected.map(|(name, value)| (name.to_owned(), value.to_owned()));
        assert_eq!(options(line).unwrap(), expected.into());
        assert!(options("PlainLoginModule required;").unwrap().is_empty());
        assert!(options("PlainLoginModule required").unwrap().is_empty());
    }

    #[test]
    fn a_broken_line_is_refused_without_its_password() {
        for line in [
            "",
            "Module required password=\"hunter2",
            "Module required hunter2;",
            "Module required user_a=\"x\"; user_b=\"hunter2\";",
            "Module required; Module required user_b=\"hunter2\";",
            "com.example.PlainLoginModule required password=\"hunter2\";",
        ] {
            let error = options(line).unwrap_err().to_string();
            assert!(
                error.contains("sasl.jaas.config") && !error.contains("hunter2"),
                "{error}"
            );
        }
    }
}
