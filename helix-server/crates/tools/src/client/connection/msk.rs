//! The token for Amazon MSK with IAM: a URL with AWS's Signature Version 4. Helix never requests it.

use std::error::Error;
use std::time::{Duration, SystemTime};

use aws_credential_types::Credentials;
use aws_sigv4::http_request::{SignableBody, SignableRequest, SignatureLocation, SigningSettings, sign};
use aws_sigv4::sign::v4::SigningParams;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use helix_platform::config::HostPort;
use helix_platform::config::access::jaas::Jaas;
use helix_platform::env::Env;
use helix_platform::security::acl::host;
use helix_platform::store::aws;
use helix_platform::store::variables::{Variables, is_name};
use object_store::aws::{AwsCredential, AwsCredentialProvider};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use time::OffsetDateTime;

/// Amazon's own mechanism. Its listeners accept OAUTHBEARER too, with the same signature.
pub(super) const MECHANISM: &str = "AWS_MSK_IAM";
/// The end of the name of Amazon's class for OAUTHBEARER in Java.
pub(super) const HANDLER: &str = "IAMOAuthBearerLoginCallbackHandler";

const SERVICE: &str = "kafka-cluster";
const LIFETIME: Duration = Duration::from_secs(900);
const USER_AGENT: &str = concat!("helix/", env!("CARGO_PKG_VERSION"));
const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

#[derive(Clone)]
pub(crate) struct Signer {
    region: String,
    keys: AwsCredentialProvider,
}

impl Signer {
    pub(super) fn new(
        brokers: &[HostPort],
        has_tls: bool,
        jaas: &Jaas,
        variables: &Variables,
    ) -> Result<Self, String> {
        if !has_tls && brokers.iter().any(|it| !host::is_loopback(&it.host)) {
            return Err("others could read the token: set security.protocol=SASL_SSL".to_owned());
        }
        // Ignoring it would log in as somebody else.
        if jaas.option("awsRoleArn").is_some() {
            return Err(
                "awsRoleArn is not supported: remove it, and give this program the role's keys".to_owned()
            );
        }
        // The variables may be meant for a bucket in another region.
        let region = brokers.iter().find_map(|it| region_of(&it.host));
        let region = region.or(variables.get("AWS_REGION")).or(variables.get("AWS_DEFAULT_REGION"));
        let region = region.filter(|it| is_name(it)).ok_or("set AWS_REGION to the region of the cluster")?;
        let keys = aws::keys(variables, jaas.option("awsProfileName").as_deref())?;
        Ok(Self { region: region.to_owned(), keys })
    }

    /// A new token, signed with the current keys.
    pub(super) async fn token(&self) -> Result<String, String> {
        let keys = self.keys.get_credential().await.map_err(|error| helix_platform::store::cause(&error))?;
        let now = OffsetDateTime::from_unix_timestamp(Env::real().unix_ms() / 1000);
        let now = now.map_err(|_| "correct the clock")?.into();
        token(&keys, &self.region, now, USER_AGENT).map_err(|error| error.to_string())
    }
}

/// Brokers have names such as `boot-x.c1.kafka-serverless.eu-west-1.amazonaws.com`.
fn region_of(host: &str) -> Option<&str> {
    let (before, _) = host.rsplit_once(".amazonaws.com")?;
    let (before, region) = before.rsplit_once('.')?;
    (before.ends_with(".kafka") || before.ends_with(".kafka-serverless")).then_some(region)
}

fn token(
    keys: &AwsCredential,
    region: &str,
    now: SystemTime,
    user_agent: &str,
) -> Result<String, Box<dyn Error>> {
    let url = format!("https://kafka.{region}.amazonaws.com/?{}", pair("Action", "kafka-cluster:Connect"));
    let identity = Credentials::new(&keys.key_id, &keys.secret_key, keys.token.clone(), None, "helix").into();
    let mut settings = SigningSettings::default();
    settings.signature_location = SignatureLocation::QueryParams;
    settings.expires_in = Some(LIFETIME);
    let params = SigningParams::builder().identity(&identity).region(region).name(SERVICE);
    let params = params.time(now).settings(settings).build()?.into();
    let request = SignableRequest::new("GET", &url, std::iter::empty(), SignableBody::Bytes(&[]))?;
    let (_, mut signed) = sign(request, &params)?.into_parts().0.into_parts();
    // Amazon's signers put the signature last.
    signed.sort_by_key(|(name, _)| *name == "X-Amz-Signature");
    let query = Vec::from_iter(signed.iter().map(|(name, value)| pair(name, value))).join("&");
    Ok(URL_SAFE_NO_PAD.encode(format!("{url}&{query}&{}", pair("User-Agent", user_agent))))
}

fn pair(name: &str, value: &str) -> String {
    format!("{name}={}", utf8_percent_encode(value, RESERVED))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn decoded(token: &str) -> String {
        String::from_utf8(URL_SAFE_NO_PAD.decode(token).unwrap()).unwrap()
    }

    /// The expected tokens are from aws-msk-iam-sasl-signer-python 1.0.2, with its clock at the same time.
    #[test]
    fn the_token_is_that_of_amazons_signer() {
        let now = OffsetDateTime::from_unix_timestamp(1_767_323_045).unwrap().into();
        for (session, expected) in [
            (
                None,
                "aHR0cHM6Ly9rYWZrYS5ldS13ZXN0LTEuYW1hem9uYXdzLmNvbS8_QWN0aW9uPWthZmthLWNsdXN0ZXIlM0FDb25uZW\
                 N0JlgtQW16LUFsZ29yaXRobT1BV1M0LUhNQUMtU0hBMjU2JlgtQW16LUNyZWRlbnRpYWw9QUtJREVYQU1QTEUlMkYy\
                 MDI2MDEwMiUyRmV1LXdlc3QtMSUyRmthZmthLWNsdXN0ZXIlMkZhd3M0X3JlcXVlc3QmWC1BbXotRGF0ZT0yMDI2MD\
                 EwMlQwMzA0MDVaJlgtQW16LUV4cGlyZXM9OTAwJlgtQW16LVNpZ25lZEhlYWRlcnM9aG9zdCZYLUFtei1TaWduYXR1\
                 cmU9M2ZiNWIzYjA3Mjc5YTkwZmE3YmQ5MDBlMWFlNDE0ZWIxY2NlMDUwZDEwZmM0ZjM0Y2UzNzgyMTU3NjQzYzhiZi\
                 ZVc2VyLUFnZW50PWF3cy1tc2staWFtLXNhc2wtc2lnbmVyLXB5dGhvbiUyRjEuMC4y",
            ),
            (
                Some("a/b+c=d~e"),
                "aHR0cHM6Ly9rYWZrYS5ldS13ZXN0LTEuYW1hem9uYXdzLmNvbS8_QWN0aW9uPWthZmthLWNsdXN0ZXIlM0FDb25uZW\
                 N0JlgtQW16LUFsZ29yaXRobT1BV1M0LUhNQUMtU0hBMjU2JlgtQW16LUNyZWRlbnRpYWw9QUtJREVYQU1QTEUlMkYy\
                 MDI2MDEwMiUyRmV1LXdlc3QtMSUyRmthZmthLWNsdXN0ZXIlMkZhd3M0X3JlcXVlc3QmWC1BbXotRGF0ZT0yMDI2MD\
                 EwMlQwMzA0MDVaJlgtQW16LUV4cGlyZXM9OTAwJlgtQW16LVNpZ25lZEhlYWRlcnM9aG9zdCZYLUFtei1TZWN1cml0\
                 eS1Ub2tlbj1hJTJGYiUyQmMlM0RkfmUmWC1BbXotU2lnbmF0dXJlPWU0NGFkZjI0MWJiZGRmMzkwMjgxNzE2ZmQ3Yz\
                 RiZDE2YjMwNzIxNTMwOTIxNDY5NTkzNWRjMmU4MmU2ZmRjODgmVXNlci1BZ2VudD1hd3MtbXNrLWlhbS1zYXNsLXNp\
                 Z25lci1weXRob24lMkYxLjAuMg",
            ),
        ] {
            let keys = AwsCredential {
                key_id: "AKIDEXAMPLE".to_owned(),
                secret_key: "dummy/secret+key".to_owned(),
                token: session.map(str::to_owned),
            };
            assert_eq!(
                token(&keys, "eu-west-1", now, "aws-msk-iam-sasl-signer-python/1.0.2").unwrap(),
                expected
            );
        }
    }

    #[tokio::test]
    async fn each_token_has_the_current_keys_and_the_region_of_the_brokers() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let path = file.path().to_str().unwrap();
        let variables = Variables::new([("AWS_SHARED_CREDENTIALS_FILE", path), ("AWS_REGION", "us-east-2")]);
        let signer = |broker: &str, has_tls, jaas| {
            Signer::new(&[broker.parse().unwrap()], has_tls, &Jaas::parse(jaas).unwrap(), &variables)
        };
        for (broker, region) in [
            ("boot-a.c1.kafka-serverless.eu-west-1.amazonaws.com:9098", "eu-west-1"),
            ("b-1.a.b.c2.kafka.cn-north-1.amazonaws.com.cn:9098", "cn-north-1"),
            ("balancer.example:9098", "us-east-2"),
        ] {
            let signer = signer(broker, true, "M required awsProfileName=\"msk\";").unwrap();
            for id in ["old", "new"] {
                std::fs::write(path, format!("[msk]\naws_access_key_id={id}\naws_secret_access_key=s"))
                    .unwrap();
                let url = decoded(&signer.token().await.unwrap());
                assert!(url.contains(&format!("Credential={id}%2F")) && url.contains(region), "{url}");
            }
        }
        assert!(signer("broker.example:9098", false, "M required;").err().unwrap().contains("SASL_SSL"));
        assert!(signer("broker.example:9098", true, "M required awsRoleArn=\"a\";").is_err());
    }
}
