//! Builds the clients for a URL. Settings win over the cloud's environment variables.

use std::rc::Rc;
use std::sync::Arc;

use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey as S3, AwsCredential};
use object_store::azure::{AzureConfigKey as Azure, MicrosoftAzureBuilder};
use object_store::gcp::GoogleCloudStorageBuilder;
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::{ObjectStore, RetryConfig, StaticCredentialProvider};
use ottla_config::RemoteConfig;

use super::{Cloud, RETRIES, Traffic};
use crate::transport::Transport;
use crate::{Error, Result};

type Built<T> = Result<T, Box<dyn std::error::Error>>;

impl Cloud {
    /// Sends no request and touches no file. The endpoint, the keys and the timeout come from `config`.
    pub fn open(url: &str, config: &RemoteConfig, traffic: Rc<Traffic>) -> Result<Self> {
        Self::build(url.trim_end_matches('/'), config, traffic)
            .map_err(|error| Error::Local(format!("cannot use {url}: {error}")))
    }

    fn build(url: &str, config: &RemoteConfig, traffic: Rc<Traffic>) -> Built<Self> {
        let (scheme, rest) = url.split_once("://").ok_or(SCHEMES)?;
        let (bucket, prefix) = rest.split_once('/').unwrap_or((rest, ""));
        let prefix = Path::from_url_path(prefix)?;
        let (files, once, retrying): (_, Rc<dyn ObjectStore>, _);
        if scheme == "file" {
            if !bucket.is_empty() {
                return Err("a directory needs an absolute path, as in file:///mnt/archive".into());
            }
            let root = std::path::Path::new("/").join(prefix.as_ref());
            once = Rc::new(LocalFileSystem::new().with_fsync(true));
            (files, retrying) = (Some(root), once.clone());
        } else {
            let transport = Transport::new(config.request_timeout)?;
            let with = |retries| client((scheme, bucket), config, transport.clone(), retries);
            (files, once, retrying) = (None, with(0)?, with(RETRIES)?);
        }
        let secrets = [&config.access_key, &config.secret_key]
            .into_iter()
            .flatten()
            .map(|it| it.expose().trim().to_owned())
            .filter(|it| it.len() >= SECRET_LENGTH_MIN)
            .collect();
        Ok(Self {
            url: url.to_owned(),
            prefix,
            once,
            retrying,
            files,
            within: config.request_timeout,
            secrets,
            traffic,
        })
    }
}

/// A shorter key is an ordinary word, and hiding it would garble the errors.
const SECRET_LENGTH_MIN: usize = 8;

const SCHEMES: &str = "the URL must begin with s3://, gs://, az:// or file://";

fn client(
    (scheme, bucket): (&str, &str),
    config: &RemoteConfig,
    transport: Transport,
    retries: u32,
) -> Built<Rc<dyn ObjectStore>> {
    let retry = RetryConfig {
        max_retries: retries as usize,
        ..RetryConfig::default()
    };
    let (endpoint, region) = (config.endpoint.as_deref(), config.region.as_deref());
    let [access_key, secret_key] =
        [&config.access_key, &config.secret_key].map(|it| it.as_ref().map(|it| it.expose().trim()));
    Ok(match scheme {
        "s3" => {
            let mut builder = AmazonS3Builder::from_env().with_bucket_name(bucket);
            builder = endpoint.into_iter().fold(builder, |it, endpoint| {
                it.with_config(S3::S3Endpoint, endpoint)
            });
            builder = region
                .into_iter()
                .fold(builder, AmazonS3Builder::with_region);
            let value = |key| builder.get_config_value(&key);
            check_texts(
                &[Some(bucket.to_owned()), value(S3::Region)],
                &[value(S3::S3Endpoint), value(S3::Endpoint)],
                &[
                    access_key.map(str::to_owned),
                    value(S3::AccessKeyId),
                    value(S3::Token),
                ],
            )?;
            // Uploads are read back and compared, so hashing them for the signature would only cost time on both sides.
            if retries == 0 && std::env::var_os("AWS_UNSIGNED_PAYLOAD").is_none() {
                builder = builder.with_unsigned_payload(true);
            }
            match (access_key, secret_key) {
                // A session token from the environment belongs to other keys.
                (Some(id), Some(secret)) => {
                    builder = builder.with_credentials(Arc::new(StaticCredentialProvider::new(
                        AwsCredential {
                            key_id: id.to_owned(),
                            secret_key: secret.to_owned(),
                            token: None,
                        },
                    )));
                }
                (None, None) => {}
                _ => return Err(
                    "remote.storage.access.key and remote.storage.secret.key must be set together"
                        .into(),
                ),
            }
            Rc::new(
                builder
                    .with_retry(retry)
                    .with_http_connector(transport)
                    .build()?,
            )
        }
        "gs" => {
            check_texts(
                &[Some(bucket.to_owned())],
                std::slice::from_ref(&config.endpoint),
                &[],
            )?;
            let mut builder = secret_key
                .map_or_else(GoogleCloudStorageBuilder::from_env, |key| {
                    GoogleCloudStorageBuilder::new().with_service_account_key(key)
                })
                .with_bucket_name(bucket);
            builder = endpoint
                .into_iter()
                .fold(builder, GoogleCloudStorageBuilder::with_base_url);

            Rc::new(
                builder
                    .with_retry(retry)
                    .with_http_connector(transport)
                    .build()?,
            )
        }
        "az" => {
            let mut builder = MicrosoftAzureBuilder::from_env().with_container_name(bucket);
            builder = endpoint.into_iter().fold(builder, |it, endpoint| {
                it.with_endpoint(endpoint.to_owned())
            });
            builder = access_key
                .into_iter()
                .fold(builder, MicrosoftAzureBuilder::with_account);
            builder = secret_key
                .into_iter()
                .fold(builder, MicrosoftAzureBuilder::with_access_key);
            let value = |key| builder.get_config_value(&key);
            check_texts(
                &[Some(bucket.to_owned()), value(Azure::AccountName)],
                &[value(Azure::Endpoint)],
                &[value(Azure::Token)],
            )?;
            Rc::new(
                builder
                    .with_retry(retry)
                    .with_http_connector(transport)
                    .build()?,
            )
        }
        _ => return Err(SCHEMES.into()),
    })
}

/// `object_store` panics if one of these does not fit into a URL or a header.
fn check_texts(
    names: &[Option<String>],
    endpoints: &[Option<String>],
    keys: &[Option<String>],
) -> Built<()> {
    let is_name = |it: &&String| {
        it.bytes()
            .all(|it| it.is_ascii_alphanumeric() || b"-._".contains(&it))
    };
    if let Some(name) = names.iter().flatten().find(|it| !is_name(it)) {
        return Err(
            format!("{name:?} cannot be the name of a bucket, an account or a region").into(),
        );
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
