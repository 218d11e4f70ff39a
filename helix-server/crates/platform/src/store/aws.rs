//! Opens a bucket of Amazon S3, or of a server like it.

use std::sync::Arc;

use object_store::aws::{
    AmazonS3, AmazonS3Builder, AmazonS3ConfigKey as Key, AwsCredentialProvider, Checksum,
};

use super::answer::S3;
use super::http::Connector;
use super::key_file::{self, KeyFile};
use super::policy;
use super::variables::{CREDENTIALS_VARIABLE, Form, Variables};

/// The bucket, and the same for a server that lacks checksums or bulk deletes.
pub(super) fn open(bucket: &str, variables: &Variables) -> Result<[AmazonS3; 2], String> {
    let plain = builder(variables, None)?.with_bucket_name(bucket);
    let usual = match variables.get("AWS_CHECKSUM_ALGORITHM") {
        // The signature of an upload needs SHA-256 anyway.
        None => plain.clone().with_checksum_algorithm(Checksum::SHA256),
        // The library gives every bulk delete a checksum.
        Some(algorithm) if is_none(algorithm) => plain.clone().with_disable_bulk_delete(true),
        Some(_) => plain.clone(),
    };
    let usual = build(usual)?;
    let plain = plain.with_disable_bulk_delete(true).with_credentials(Arc::clone(usual.credentials()));
    Ok([usual, build(plain)?])
}

/// The keys that a bucket would be used with, for another service. A profile overrides the variables' keys.
pub fn keys(variables: &Variables, profile: Option<&str>) -> Result<AwsCredentialProvider, String> {
    let builder = builder(variables, profile)?.with_bucket_name("unused").with_s3_express(false);
    Ok(Arc::clone(build(builder)?.credentials()))
}

fn is_none(algorithm: &str) -> bool {
    algorithm.eq_ignore_ascii_case("none")
}

fn build(builder: AmazonS3Builder) -> Result<AmazonS3, String> {
    builder.build().map_err(|error| format!("{error}; check the variables that begin with AWS_"))
}

fn form_of(key: &Key) -> Form {
    match key {
        Key::Endpoint | Key::S3Endpoint => Form::Address,
        Key::Region | Key::DefaultRegion => Form::Name("write a region such as us-east-1"),
        Key::AccessKeyId | Key::SecretAccessKey | Key::Token => Form::Line,
        _ => Form::Any,
    }
}

fn builder(variables: &Variables, profile: Option<&str>) -> Result<AmazonS3Builder, String> {
    let mut builder = AmazonS3Builder::new().with_retry(policy::of_library());
    for (key, value) in variables.settings("AWS_", form_of)? {
        if key != Key::Checksum || !is_none(value) {
            builder = builder.with_config(key, value);
        }
    }
    let has_keys =
        [Key::AccessKeyId, Key::SecretAccessKey].iter().all(|it| builder.get_config_value(it).is_some());
    if profile.is_some() || !(has_keys || variables.asks_cloud()) {
        let file = KeyFile::named_by(variables, profile).ok_or_else(|| match profile {
            Some(profile) => format!("set {} to the file with the profile {profile}", key_file::VARIABLE),
            None => format!(
                "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or {}, or {CREDENTIALS_VARIABLE}=instance \
                 for the role of this machine or pod",
                key_file::VARIABLE
            ),
        })?;
        builder = builder.with_credentials(Arc::new(file));
    }
    Ok(builder.with_http_connector(Connector(&S3)))
}
