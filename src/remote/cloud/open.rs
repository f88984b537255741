//! Builds the clients for a URL. Settings take precedence over the cloud's environment variables.

use std::io;
use std::rc::Rc;
use std::sync::Arc;

use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey as S3, AwsCredential, Checksum};
use object_store::azure::{AzureConfigKey as Azure, MicrosoftAzureBuilder};
use object_store::gcp::{GoogleCloudStorageBuilder, GoogleConfigKey as Google};
use object_store::list::PaginatedListStore;
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::{ClientConfigKey, ObjectStore, RetryConfig, StaticCredentialProvider};
use ottla_config::RemoteConfig;

use super::aws_profile::Profile;
use super::reasons::{Secrets, innermost};
use super::{Cloud, RETRIES, Traffic};
use crate::transport::{Connector, OPTIONS, is_true, variable};
use crate::{Error, Result};

type Built<T> = Result<T, Box<dyn std::error::Error>>;

const SCHEMES: &str = "the URL must begin with s3://, gs://, az:// or file://";

/// The fields of [`Cloud`] with the same names.
struct Clients {
    once: Rc<dyn ObjectStore>,
    retrying: Rc<dyn ObjectStore>,
    checksumming: Option<Rc<dyn ObjectStore>>,
    name_lister: Option<Rc<dyn PaginatedListStore>>,
}

impl Cloud {
    /// Builds the clients for `url`, without sending a request. The endpoint, the keys and the
    /// timeout come from `config`.
    pub fn open(url: &str, config: &RemoteConfig, traffic: Rc<Traffic>) -> Result<Self> {
        let profile = url
            .starts_with("s3:")
            .then(|| Profile::find(config))
            .flatten();
        let secrets = Rc::new(Secrets::find(config, profile.as_ref()));
        Self::build(
            url.trim_end_matches('/'),
            config,
            profile,
            secrets.clone(),
            traffic,
        )
        .map_err(|error| {
            Error::Local(format!(
                "cannot use {url}: {}",
                secrets.hide(error.to_string())
            ))
        })
    }

    fn build(
        url: &str,
        config: &RemoteConfig,
        profile: Option<Profile>,
        secrets: Rc<Secrets>,
        traffic: Rc<Traffic>,
    ) -> Built<Self> {
        let (scheme, rest) = url.split_once("://").ok_or(SCHEMES)?;
        let (bucket, prefix) = rest.split_once('/').unwrap_or((rest, ""));
        let prefix = Path::from_url_path(prefix)?;
        let Clients {
            once,
            retrying,
            checksumming,
            name_lister,
        } = match scheme {
            "s3" => amazon(bucket, config, profile)?,
            "gs" => google(bucket, config)?,
            "az" => azure(bucket, config)?,
            "file" if bucket.is_empty() => {
                Clients::of(&|_| Ok(Rc::new(LocalFileSystem::new().with_fsync(true))))?
            }
            "file" => {
                return Err("a directory needs an absolute path, as in file:///mnt/archive".into());
            }
            _ => return Err(SCHEMES.into()),
        };
        Ok(Self {
            url: url.to_owned(),
            files: (scheme == "file").then(|| std::path::Path::new("/").join(prefix.as_ref())),
            prefix,
            once,
            retrying,
            checksumming,
            name_lister,
            uploads: Rc::default(),
            request_timeout: config.request_timeout,
            secrets,
            traffic,
        })
    }
}

impl Clients {
    fn of(build: &dyn Fn(RetryConfig) -> Built<Rc<dyn ObjectStore>>) -> Built<Self> {
        Ok(Self {
            once: build(retries(0))?,
            retrying: build(retries(RETRIES))?,
            checksumming: None,
            name_lister: None,
        })
    }
}

fn retries(count: u32) -> RetryConfig {
    RetryConfig {
        max_retries: count as usize,
        ..RetryConfig::default()
    }
}

fn keys(config: &RemoteConfig) -> [Option<&str>; 2] {
    [&config.access_key, &config.secret_key].map(|it| it.as_ref().map(|it| it.expose().trim()))
}

fn is_plain(endpoint: Option<&str>) -> bool {
    endpoint.is_some_and(|it| it.starts_with("http://"))
}

fn amazon(bucket: &str, config: &RemoteConfig, profile: Option<Profile>) -> Built<Clients> {
    let [access_key, secret_key] = keys(config);
    let mut builder = AmazonS3Builder::from_env()
        .with_bucket_name(bucket)
        .with_allow_http(true);
    builder = config
        .region
        .iter()
        .fold(builder, AmazonS3Builder::with_region);
    if let Some(profile) = profile {
        builder = with_profile(builder, profile);
    }
    let value = |key| builder.get_config_value(&key);
    let endpoint = config
        .endpoint
        .clone()
        .or_else(|| value(S3::S3Endpoint))
        .or_else(|| value(S3::Endpoint));
    check_texts(
        &[Some(bucket.to_owned()), value(S3::Region)],
        std::slice::from_ref(&endpoint),
        &[
            access_key.map(str::to_owned),
            value(S3::AccessKeyId),
            value(S3::Token),
        ],
    )?;
    let bundle = variable("AWS_CA_BUNDLE").filter(|_| !is_plain(endpoint.as_deref()));
    if let Some(mut endpoint) = endpoint {
        if is_true(value(S3::VirtualHostedStyleRequest)) {
            endpoint = with_bucket(&endpoint, bucket)?;
        }
        builder = builder.with_config(S3::S3Endpoint, endpoint);
    }
    match (access_key, secret_key) {
        // A session token from the environment belongs to other keys.
        (Some(id), Some(secret)) => {
            let credential = AwsCredential {
                key_id: id.to_owned(),
                secret_key: secret.to_owned(),
                token: None,
            };
            builder = builder.with_credentials(Arc::new(StaticCredentialProvider::new(credential)));
        }
        (None, None) => {}
        _ => {
            return Err(
                "remote.storage.access.key and remote.storage.secret.key must be set together, and \
                 so must those of restore.source"
                    .into(),
            );
        }
    }
    builder = builder.with_http_connector(Connector::new(config, bundle));
    let mut once = builder.clone().with_retry(retries(0));
    // Uploads are read back and compared, so hashing them for the signature would only cost time on
    // both sides.
    if std::env::var_os("AWS_UNSIGNED_PAYLOAD").is_none() {
        once = once.with_unsigned_payload(true);
    }
    let client = Rc::new(once.clone().build()?);
    Ok(Clients {
        once: client.clone(),
        name_lister: Some(client),
        retrying: Rc::new(builder.with_retry(retries(RETRIES)).build()?),
        checksumming: Some(Rc::new(
            once.with_checksum_algorithm(Checksum::SHA256).build()?,
        )),
    })
}

fn with_profile(mut builder: AmazonS3Builder, profile: Profile) -> AmazonS3Builder {
    if let Some(region) = profile.region
        && builder.get_config_value(&S3::Region).is_none()
    {
        builder = builder.with_region(region);
    }
    if let Some(token) = profile.credential.token {
        tracing::warn!(
            "the keys of AWS_PROFILE are temporary and are not renewed, so the store will refuse them once they expire"
        );
        builder = builder.with_token(token);
    }
    builder
        .with_access_key_id(profile.credential.key_id)
        .with_secret_access_key(profile.credential.secret_key)
}

/// For virtual-hosted requests, `object_store` expects an endpoint that already names the bucket.
fn with_bucket(endpoint: &str, bucket: &str) -> Built<String> {
    let mut url = reqwest::Url::parse(endpoint)?;
    match url.domain() {
        _ if url.path() != "/" => {}
        Some(host) if format!("{host}.").starts_with(&format!("{bucket}.")) => {}
        Some(host) => url.set_host(Some(&format!("{bucket}.{host}")))?,
        None => url.set_path(bucket),
    }
    Ok(url.as_str().trim_end_matches('/').to_owned())
}

fn google(bucket: &str, config: &RemoteConfig) -> Built<Clients> {
    check_texts(
        &[Some(bucket.to_owned())],
        std::slice::from_ref(&config.endpoint),
        &[],
    )?;
    let builder = match keys(config) {
        // The credentials in the environment would conflict with the key, so only the client's
        // options are taken from there.
        [_, Some(key)] => std::env::vars_os()
            .filter_map(|(name, value)| {
                let name = name.to_str()?.strip_prefix("GOOGLE_")?.to_ascii_lowercase();
                Some((
                    Google::Client(name.parse().ok()?),
                    value.into_string().ok()?,
                ))
            })
            .fold(GoogleCloudStorageBuilder::new(), |builder, (key, value)| {
                builder.with_config(key, value)
            })
            .with_service_account_key(key),
        _ => GoogleCloudStorageBuilder::from_env(),
    };
    let builder = config
        .endpoint
        .as_deref()
        .into_iter()
        .fold(builder, GoogleCloudStorageBuilder::with_base_url)
        .with_bucket_name(bucket)
        // Deleting several objects at once needs the JSON API, which a proxy or an emulator may lack.
        .with_disable_bulk_delete(true)
        .with_config(Google::Client(ClientConfigKey::AllowHttp), "true")
        .with_http_connector(Connector::new(config, None));
    Clients::of(&|retry| {
        match builder.clone().with_retry(retry).build() {
            Ok(client) => Ok(Rc::new(client)),
            Err(
                error @ object_store::Error::Generic {
                    store: OPTIONS | "Config",
                    ..
                },
            ) => Err(error.into()),
            // A3: the parsers quote their input, and a variable that should name a file may hold
            // the key itself.
            Err(error) => Err(match innermost(&error).downcast_ref::<io::Error>() {
                Some(cause) => {
                    format!("the file with Google's credentials cannot be read: {cause}").into()
                }
                None => "Google's credentials are not valid: give the JSON key of a service \
                         account unchanged, without further quotes or base64. The type \
                         external_account is not supported"
                    .into(),
            }),
        }
    })
}

fn azure(container: &str, config: &RemoteConfig) -> Built<Clients> {
    let [account, key] = keys(config);
    let mut builder = MicrosoftAzureBuilder::from_env().with_container_name(container);
    builder = config
        .endpoint
        .iter()
        .cloned()
        .fold(builder, MicrosoftAzureBuilder::with_endpoint);
    builder = account
        .into_iter()
        .fold(builder, MicrosoftAzureBuilder::with_account);
    if let Some(key) = key {
        builder = builder
            .with_access_key(key)
            .with_config(Azure::CredentialType, "access_key");
    }
    builder = with_azure_cli_variables(builder);
    let value = |key| builder.get_config_value(&key);
    check_texts(
        &[Some(container.to_owned()), value(Azure::AccountName)],
        &[value(Azure::Endpoint)],
        &[value(Azure::Token).filter(|_| key.is_none())],
    )?;
    if is_plain(value(Azure::Endpoint).as_deref()) {
        builder = builder.with_allow_http(true);
    }
    builder = builder.with_http_connector(Connector::new(config, None));
    Clients::of(&|retry| Ok(Rc::new(builder.clone().with_retry(retry).build()?)))
}

/// Fills in missing options from the environment variables of Azure's own tools, unless those
/// variables refer to another account.
fn with_azure_cli_variables(mut builder: MicrosoftAzureBuilder) -> MicrosoftAzureBuilder {
    let connection = variable("AZURE_STORAGE_CONNECTION_STRING").unwrap_or_default();
    let field = |name: &str| {
        connection
            .split(';')
            .find_map(|it| Some(it.trim().strip_prefix(name)?.strip_prefix('=')?.to_owned()))
    };
    let account = field("AccountName").or_else(|| variable("AZURE_STORAGE_ACCOUNT"));
    let own = builder.get_config_value(&Azure::AccountName);
    if own.is_some() && own != account {
        return builder;
    }
    let endpoint = field("BlobEndpoint").or_else(|| {
        Some(format!(
            "https://{}.blob.{}",
            account.as_ref()?,
            field("EndpointSuffix")?
        ))
    });
    for (key, value) in [
        (Azure::AccountName, account),
        (
            Azure::AccessKey,
            field("AccountKey").or_else(|| variable("AZURE_STORAGE_KEY")),
        ),
        (Azure::SasKey, field("SharedAccessSignature")),
        (Azure::Endpoint, endpoint),
    ] {
        if let Some(value) = value.filter(|_| builder.get_config_value(&key).is_none()) {
            builder = builder.with_config(key, value);
        }
    }
    builder
}

/// Refuses values that are not valid in a URL or a header, because `object_store` would panic on
/// them.
fn check_texts(
    names: &[Option<String>],
    endpoints: &[Option<String>],
    keys: &[Option<String>],
) -> Built<()> {
    let is_name = |it: &String| {
        it.bytes()
            .all(|it| it.is_ascii_alphanumeric() || b"-._".contains(&it))
    };
    // A3: a key may have been given in the place of the account, so the name is not quoted.
    if !names.iter().flatten().all(is_name) {
        return Err("the name of a bucket, an account or a region may contain only letters, digits, dots, hyphens and underscores".into());
    }
    if endpoints.iter().flatten().any(|it| {
        reqwest::Url::parse(it).is_err()
            || !it
                .parse()
                .is_ok_and(|uri: hyper::Uri| uri.scheme().is_some())
    }) {
        return Err("the endpoint is not a valid URL".into());
    }
    if keys
        .iter()
        .flatten()
        .any(|it| !it.bytes().all(|it| it.is_ascii_graphic()))
    {
        return Err("the access key or the token contains a blank or a control character".into());
    }
    Ok(())
}
