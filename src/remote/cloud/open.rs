//! Builds the clients for a URL. Settings win over the cloud's environment variables.

use std::rc::Rc;

use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey};
use object_store::azure::MicrosoftAzureBuilder;
use object_store::gcp::GoogleCloudStorageBuilder;
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::{ObjectStore, RetryConfig};
use ottla_config::{RemoteConfig, Secret};

use super::{Cloud, RETRIES, Traffic};
use crate::transport::Transport;
use crate::{Error, Result};

type Built<T> = Result<T, Box<dyn std::error::Error>>;

impl Cloud {
    /// Sends no request. The endpoint, the keys and the timeout come from `config`.
    pub fn open(url: &str, config: &RemoteConfig, traffic: Rc<Traffic>) -> Result<Self> {
        Self::build(url.trim_end_matches('/'), config, traffic)
            .map_err(|error| Error::Local(format!("cannot use {url}: {error}")))
    }

    fn build(url: &str, config: &RemoteConfig, traffic: Rc<Traffic>) -> Built<Self> {
        let (scheme, rest) = url.split_once("://").ok_or(SCHEMES)?;
        let (bucket, prefix) = rest.split_once('/').unwrap_or((rest, ""));
        let mut prefix = Path::from_url_path(prefix)?;
        let (files, once, retrying): (_, Rc<dyn ObjectStore>, _);
        if scheme == "file" {
            if !bucket.is_empty() {
                return Err("a directory needs an absolute path, as in file:///mnt/archive".into());
            }
            let root = std::path::Path::new("/").join(std::mem::take(&mut prefix).as_ref());
            once = Rc::new(
                LocalFileSystem::new_with_prefix(&root)?
                    .with_fsync(true)
                    .with_automatic_cleanup(true),
            );
            (files, retrying) = (Some(root), once.clone());
        } else {
            let transport = Transport::new(config.request_timeout)?;
            let with = |retries| client((scheme, bucket), config, transport.clone(), retries);
            (files, once, retrying) = (None, with(0)?, with(RETRIES)?);
        }
        let secrets = [&config.access_key, &config.secret_key]
            .into_iter()
            .flatten()
            .map(|it| it.expose().to_owned())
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
        [&config.access_key, &config.secret_key].map(|it| it.as_ref().map(Secret::expose));
    Ok(match scheme {
        "s3" => {
            let mut builder = AmazonS3Builder::from_env().with_bucket_name(bucket);
            builder = endpoint.into_iter().fold(builder, |it, endpoint| {
                it.with_config(AmazonS3ConfigKey::S3Endpoint, endpoint)
            });
            builder = region
                .into_iter()
                .fold(builder, AmazonS3Builder::with_region);
            builder = access_key
                .into_iter()
                .fold(builder, AmazonS3Builder::with_access_key_id);
            builder = secret_key
                .into_iter()
                .fold(builder, AmazonS3Builder::with_secret_access_key);
            Rc::new(
                builder
                    .with_retry(retry)
                    .with_http_connector(transport)
                    .build()?,
            )
        }
        "gs" => {
            let mut builder = GoogleCloudStorageBuilder::from_env().with_bucket_name(bucket);
            builder = endpoint
                .into_iter()
                .fold(builder, GoogleCloudStorageBuilder::with_base_url);
            builder = secret_key
                .into_iter()
                .fold(builder, GoogleCloudStorageBuilder::with_service_account_key);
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
