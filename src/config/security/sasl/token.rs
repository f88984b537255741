//! The requirements for a token. This is separate from the parsing of the settings, so that the
//! fuzz targets can include it alone.

use std::time::Duration;

/// Which tokens OAUTHBEARER accepts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TokenConfig {
    pub jwks_url: String,
    pub jwks_refresh: Duration,
    /// Empty accepts every audience.
    pub audiences: Vec<String>,
    /// `None` accepts every issuer.
    pub issuer: Option<String>,
    /// The claim that names the user.
    pub subject_claim: String,
    pub clock_skew: Duration,
}
