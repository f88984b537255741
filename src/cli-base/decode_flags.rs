//! The flags that turn decoding on, which a profile can hold too.

use ottla_encoding::registry::Registry;

use crate::Connect;
use crate::registry_location::Location;

#[derive(Debug, clap::Args)]
pub struct DecodeFlags {
    /// Show keys and values that carry a schema id as JSON, which `find` does by default if the
    /// topic has a subject; --decode=false overrides that and a profile
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true", hide_possible_values = true)]
    decode: Option<bool>,
    #[command(flatten)]
    location: Box<Location>,
}

impl DecodeFlags {
    /// The registry to decode with, or `None` if records are not to be decoded.
    pub fn location(&self) -> Option<&Location> {
        (self.decode == Some(true)).then_some(&self.location)
    }

    /// Whether the user has said whether to decode.
    pub fn is_chosen(&self) -> bool {
        self.decode.is_some()
    }

    /// The registry to search a topic with. Unless the user has chosen, that depends on whether the
    /// topic has a subject.
    pub async fn registry_for(
        &self,
        topic: &str,
        connect: &Connect,
    ) -> anyhow::Result<Option<Registry>> {
        let decodes = match self.decode {
            Some(chosen) => chosen,
            // If the registry does not answer, the decoder reports the records that needed it.
            None => !matches!(
                self.location.typed_sides(topic, connect).await,
                Ok([false, false])
            ),
        };
        decodes.then(|| self.location.open(connect)).transpose()
    }
}
