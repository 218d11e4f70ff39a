//! What the answers of a cloud mean. Pure.

use bytes::Bytes;
use hyper::{Method, Response, StatusCode, Uri};

/// The variables that errors name.
#[derive(Debug)]
pub(super) struct Cloud {
    pub(super) allow_http: &'static str,
    pub(super) address: &'static str,
    keys: &'static str,
}

pub(super) const S3: Cloud = Cloud {
    allow_http: "AWS_ALLOW_HTTP",
    address: "AWS_ENDPOINT and AWS_REGION",
    keys: "AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY",
};
pub(super) const AZURE: Cloud = Cloud {
    allow_http: "AZURE_ALLOW_HTTP",
    address: "AZURE_STORAGE_ACCOUNT_NAME and AZURE_STORAGE_ENDPOINT",
    keys: "AZURE_STORAGE_ACCOUNT_KEY or the other credentials",
};
pub(super) const GOOGLE: Cloud = Cloud {
    allow_http: "GOOGLE_ALLOW_HTTP",
    address: "GOOGLE_BASE_URL",
    keys: "GOOGLE_APPLICATION_CREDENTIALS or the other credentials",
};

pub(super) const CHECKSUM_ADVICE: &str =
    "set AWS_CHECKSUM_ALGORITHM to sha256 if the server wants checksums, or to none if it has none";

impl Cloud {
    /// Refuses an answer from which the library would conclude that objects are absent, although the store
    /// has not said so. Gateways and servers without their buckets give such answers.
    pub(super) fn check(&self, method: &Method, uri: &Uri, answer: &Response<Bytes>) -> Result<(), String> {
        let asks = |part| uri.query().unwrap_or_default().split('&').any(|it| it == part);
        let count = |text: &str| memchr::memmem::find_iter(answer.body(), text).count();
        let status = answer.status();
        if status == StatusCode::NOT_FOUND {
            let is_of_object = matches!(*method, Method::GET | Method::HEAD | Method::DELETE);
            if !is_of_object || !matches!(code(answer).as_str(), "NoSuchKey" | "BlobNotFound") {
                return Err(format!("{status}: {}", self.explain(answer)));
            }
        } else if status.is_success() && is_web_page(answer) {
            return Err(format!("the answer is a web page; check {}, and any proxy", self.address));
        } else if status.is_success() && asks("list-type=2") {
            if count("ListBucketResult") + count("<ListObjects") == 0 {
                return Err(format!("the answer is no listing of a bucket; check {}", self.address));
            }
            if count("<IsTruncated>true") > count("<NextContinuationToken>") {
                return Err("the listing is cut off; use a server that has ListObjectsV2".to_owned());
            }
        } else if status.is_success() && asks("comp=batch") && count("HTTP/1.1 404") > 0 {
            let body = String::from_utf8_lossy(answer.body()).to_lowercase();
            if body.matches("x-ms-error-code: blobnotfound").count() < count("HTTP/1.1 404") {
                return Err("404 Not Found for a deletion; check the container and the server".to_owned());
            }
        }
        Ok(())
    }

    /// Keeps only the code of an error. The rest may repeat the key id and the session token.
    pub(super) fn explain(&self, answer: &Response<Bytes>) -> String {
        let code = code(answer);
        let advice = self.advice(answer.status().as_u16(), &code, &String::from_utf8_lossy(answer.body()));
        if code.is_empty() { advice } else { format!("{code}; {advice}") }
    }

    fn advice(&self, status: u16, code: &str, body: &str) -> String {
        let names = |word| body.to_lowercase().contains(word);
        let advice = match (status, code) {
            (_, "NoSuchBucket") => "check the name and the server, or create the bucket if it is new",
            (_, "ContainerNotFound") => "check the name and the server, or create the container if it is new",
            (_, "RequestTimeTooSkewed") => "correct the clock",
            (_, "ExpiredToken" | "InvalidToken" | "TokenRefreshRequired") => {
                "renew the session token; AWS_SHARED_CREDENTIALS_FILE allows that without a restart"
            }
            (_, "InvalidObjectState" | "BlobArchived") => {
                "the object is archived: restore it, and remove the lifecycle rule"
            }
            (_, "BadDigest" | "XAmzContentSHA256Mismatch" | "IncompleteBody" | "RequestTimeout") => {
                "the upload has not arrived whole: check the network"
            }
            (401, _) | (_, "InvalidAccessKeyId" | "SignatureDoesNotMatch") => {
                return format!("check {}", self.keys);
            }
            (_, "AuthenticationFailed" | "AuthorizationFailure") => {
                return format!("check {}, the clock and the account's firewall", self.keys);
            }
            (301 | 307 | 404 | 405, _)
            | (400, "" | "AuthorizationHeaderMalformed" | "IllegalLocationConstraintException") => {
                return format!("check {}", self.address);
            }
            (429, _) | (_, "SlowDown" | "ServerBusy") => {
                "the server limits the rate of requests: wait, or raise its limit"
            }
            _ if code.starts_with("KMS") || names("kms:") => {
                "enable the bucket's encryption key, and allow its use"
            }
            _ if status == 507 || code.contains("Quota") || code.contains("Full") => {
                "the store is full: add space"
            }
            (400 | 501, _) if names("checksum") => CHECKSUM_ADVICE,
            (403, _) => "check the rights of the key, and the bucket's policy and locks",
            (409, _) => "check for another writer, and the bucket's locks",
            _ => "check the server",
        };
        advice.to_owned()
    }
}

/// No object of Helix, and no part of one, begins like this.
fn is_web_page(answer: &Response<Bytes>) -> bool {
    let body = answer.body().trim_ascii_start();
    let begins = |start: &[u8]| body.get(..start.len()).is_some_and(|it| it.eq_ignore_ascii_case(start));
    begins(b"<html") || begins(b"<!doctype html")
}

/// Azure has it in a header too. Elsewhere, the answer to a HEAD has none.
fn code(answer: &Response<Bytes>) -> String {
    let body = String::from_utf8_lossy(answer.body());
    let of_header = answer.headers().get("x-ms-error-code").and_then(|it| it.to_str().ok());
    let code = of_header.or_else(|| Some(body.split_once("<Code>")?.1.trim_start())).unwrap_or_default();
    String::from_iter(code.chars().take_while(|it| it.is_ascii_alphanumeric() || *it == '.').take(60))
}

/// Reads these bytes as the body of each kind of answer, for the fuzzer.
pub fn read_any(bytes: &[u8]) {
    for (status, uri) in
        [(StatusCode::NOT_FOUND, "/"), (StatusCode::OK, "/?list-type=2"), (StatusCode::OK, "/?comp=batch")]
    {
        let mut answer = Response::new(Bytes::copy_from_slice(bytes));
        *answer.status_mut() = status;
        drop(S3.check(&Method::GET, &Uri::from_static(uri), &answer));
    }
}

#[test]
fn a_page_of_a_proxy_is_neither_an_object_nor_a_listing() {
    let check =
        |uri, body: &'static str| S3.check(&Method::GET, &Uri::from_static(uri), &Response::new(body.into()));
    assert!(
        check("/logs/segment", "\n<!DOCTYPE html>Down for maintenance").unwrap_err().contains("web page")
    );
    check("/?list-type=2", "<Error>s3:ListBucket is denied</Error>").unwrap_err();
    check("/logs/token", "helix").unwrap();
}

#[test]
fn an_error_keeps_only_its_code() {
    for (code, cause) in [
        ("NoSuchBucket", "create the bucket"),
        ("ExpiredToken", "session token"),
        ("KMS.DisabledException", "encryption key"),
        ("InvalidObjectState", "archived"),
    ] {
        let body = format!("<Error><Code>{code}</Code><AWSAccessKeyId>secret</AWSAccessKeyId></Error>");
        let text = S3.explain(&Response::builder().status(400).body(body.into()).unwrap());
        assert!(text.starts_with(code) && text.contains(cause) && !text.contains("secret"), "{text}");
    }
}
