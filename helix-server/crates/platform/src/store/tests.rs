//! Stores whose servers answer in unusual ways. Each test has its own server on loopback.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::Router;
use axum::extract::Request;
use bytes::Bytes;
use hyper::StatusCode;
use object_store::PutMode;
use parking_lot::Mutex;

use super::variables::{CREDENTIALS_VARIABLE, Variables};
use super::{Store, StoreError};
use crate::config::topic::tier::STORE_FORMS;
use crate::env::Env;

type Answer = (u16, String);
type Objects = Arc<Mutex<BTreeMap<String, Bytes>>>;

const KEYS: [(&str, &str); 5] = [
    ("AWS_ACCESS_KEY_ID", "dummy"),
    ("AWS_SECRET_ACCESS_KEY", "dummy"),
    ("AZURE_STORAGE_ACCOUNT_NAME", "dummy"),
    ("AZURE_STORAGE_ACCOUNT_KEY", "ZHVtbXk="),
    ("GOOGLE_BEARER_TOKEN", "dummy"),
];

fn refusal(status: u16, code: &str) -> Option<Answer> {
    Some((status, format!("<Error><Code>{code}</Code></Error>")))
}

fn has(request: &Request, header: &str) -> bool {
    request.headers().contains_key(header)
}

/// As much of S3 as the tests need.
async fn serve(objects: &Objects, request: Request) -> Option<Answer> {
    let name = request.uri().path().trim_start_matches("/logs").trim_start_matches('/').to_owned();
    let (method, is_conditional) = (request.method().clone(), has(&request, "if-none-match"));
    let body = axum::body::to_bytes(request.into_body(), usize::MAX).await.unwrap();
    let mut objects = objects.lock();
    let entry = |name| {
        format!(
            "<Contents><Key>{name}</Key><Size>1</Size><LastModified>2026-01-01T00:00:00Z</LastModified></Contents>"
        )
    };
    let text = match method.as_str() {
        "GET" if name.is_empty() => {
            format!("<ListBucketResult>{}</ListBucketResult>", String::from_iter(objects.keys().map(entry)))
        }
        "GET" | "HEAD" if !objects.contains_key(&name) => return refusal(404, "NoSuchKey"),
        "GET" | "HEAD" => String::from_utf8_lossy(&objects[&name]).into_owned(),
        "PUT" if is_conditional && objects.contains_key(&name) => return refusal(412, "PreconditionFailed"),
        "PUT" => objects.insert(name, body).map(|_| String::new()).unwrap_or_default(),
        "DELETE" => objects.remove(&name).map(|_| String::new()).unwrap_or_default(),
        _ => {
            objects.retain(|name, _| !String::from_utf8_lossy(&body).contains(&format!(">{name}<")));
            "<DeleteResult><Deleted><Key>any</Key></Deleted></DeleteResult>".to_owned()
        }
    };
    Some((200, text))
}

/// A store whose server lets `rule` change each request, or answer it.
async fn store(
    scheme: &str,
    more: &[(&str, &str)],
    rule: impl Fn(&mut Request) -> Option<Answer> + Send + Sync + 'static,
) -> (Store, Objects) {
    let (objects, rule) = (Objects::default(), Arc::new(rule));
    let served = Arc::clone(&objects);
    let handle = move |mut request: Request| async move {
        let (status, body) = match rule(&mut request) {
            Some(answer) => answer,
            None => serve(&served, request).await.unwrap(),
        };
        let headers = [("etag", "\"1\""), ("content-type", "multipart/mixed; boundary=b")];
        (StatusCode::from_u16(status).unwrap(), headers, body)
    };
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = format!("http://{}/", listener.local_addr().unwrap());
    Env::real().spawn(axum::serve(listener, Router::new().fallback(handle)).into_future());
    let addresses = ["AWS_ENDPOINT", "AZURE_STORAGE_ENDPOINT", "GOOGLE_BASE_URL"].map(|it| (it, &*address));
    let without_tls = ["AWS_ALLOW_HTTP", "AZURE_ALLOW_HTTP", "GOOGLE_ALLOW_HTTP"].map(|it| (it, "true"));
    let variables = Variables::new([&KEYS[..], &addresses, &without_tls, more].concat());
    (Store::open_with(&format!("{scheme}://logs"), &variables).unwrap(), objects)
}

async fn assert_outage(store: &Store) {
    for outcome in [
        store.get("a/b", None).await.map(drop),
        store.get("a/b", Some(1..2)).await.map(drop),
        store.names("a").await.map(drop),
        store.folders("a").await.map(drop),
        store.delete(vec!["a/b".to_owned()]).await,
        store.delete_folder("a").await,
        store.put("a/b", Vec::new(), PutMode::Overwrite).await,
    ] {
        assert!(matches!(outcome, Err(StoreError::Failed(_))), "{}: {outcome:?}", store.url);
    }
}

#[tokio::test]
async fn an_object_is_missing_only_if_the_store_says_so() {
    for (scheme, missing, absent) in [
        ("s3", "NoSuchKey", "NoSuchBucket"),
        ("gs", "NoSuchKey", "NoSuchBucket"),
        ("az", "BlobNotFound", "ContainerNotFound"),
    ] {
        for answer in [refusal(404, absent), Some((404, String::new())), Some((404, "<html>".to_owned()))] {
            assert_outage(&store(scheme, &[], move |_| answer.clone()).await.0).await;
        }
        let (store, _) = store(scheme, &[], move |_| refusal(404, missing)).await;
        assert!(matches!(store.get("a", None).await, Err(StoreError::Lost { .. })), "{scheme}");
        assert!(store.names("a").await.is_err(), "{scheme}");
    }
}

#[tokio::test]
async fn a_batch_of_deletions_fails_without_its_container() {
    for (code, is_deleted) in [("BlobNotFound", true), ("ContainerNotFound", false)] {
        let part =
            format!("--b\r\nContent-ID: 0\r\n\r\nHTTP/1.1 404 No\r\nx-ms-error-code: {code}\r\n\r\n--b--");
        let (store, _) = store("az", &[], move |_| Some((202, part.clone()))).await;
        assert_eq!(store.delete(vec!["a".to_owned()]).await.is_ok(), is_deleted, "{code}");
    }
}

#[tokio::test]
async fn google_needs_only_its_xml_api_for_deletions() {
    let rule = |request: &mut Request| refusal(501, "NotImplemented").filter(|_| request.method() == "POST");
    let (store, objects) = store("gs", &[("GOOGLE_DISABLE_BULK_DELETE", "false")], rule).await;
    objects.lock().extend(["a", "b", "c"].map(|name| (name.to_owned(), Bytes::new())));
    store.delete(vec!["a".to_owned(), "c".to_owned()]).await.unwrap();
    assert_eq!(Vec::from_iter(objects.lock().keys()), ["b"]);
}

#[tokio::test]
async fn only_a_whole_listing_counts() {
    let cut = "<ListBucketResult><IsTruncated>true</IsTruncated></ListBucketResult>";
    for scheme in ["s3", "gs", "az"] {
        for body in ["<html></html>", "<ListAllMyBucketsResult></ListAllMyBucketsResult>", cut] {
            let (store, _) = store(scheme, &[], move |_| Some((200, body.to_owned()))).await;
            assert!(store.names("a").await.is_err() && store.folders("a").await.is_err(), "{scheme} {body}");
        }
    }
}

#[tokio::test]
async fn a_folder_that_is_gone_or_unmounted_is_an_outage() {
    let root = tempfile::tempdir().unwrap();
    let [path, away] = ["store", "away"].map(|it| root.path().join(it));
    std::fs::create_dir(&path).unwrap();
    let store = Store::open(&format!("file://{}", path.display())).unwrap();
    store.probe("check").await.unwrap();
    store.put("a/b", Vec::new(), PutMode::Create).await.unwrap();
    std::fs::rename(&path, &away).unwrap();
    assert_outage(&store).await;
    std::fs::create_dir(&path).unwrap();
    assert_outage(&store).await;
    std::fs::rename(away.join("a"), path.join("a")).unwrap();
    store.delete_folder("a").await.unwrap();
    assert!(matches!(store.get("a/b", None).await, Err(StoreError::Lost { .. })));
}

#[tokio::test]
async fn a_bucket_can_be_addressed_by_its_host() {
    let rule = |request: &mut Request| {
        let path = request.uri().path();
        refusal(403, "AccessDenied").filter(|_| request.method() == "DELETE" || path.starts_with("/logs"))
    };
    let (store, _) = store("s3", &[("AWS_VIRTUAL_HOSTED_STYLE_REQUEST", "true")], rule).await;
    store.probe("check").await.unwrap();
}

#[tokio::test]
async fn a_server_needs_neither_checksums_nor_bulk_deletes() {
    for (algorithm, expected) in [("", 2), ("none", 0)] {
        let refused = Arc::new(Mutex::new(0));
        let counted = Arc::clone(&refused);
        let rule = move |request: &mut Request| {
            let answer = refusal(400, "InvalidArgument").filter(|_| has(request, "x-amz-checksum-sha256"));
            answer.inspect(|_| *counted.lock() += 1)
        };
        let (store, _) = store("s3", &[("AWS_CHECKSUM_ALGORITHM", algorithm)], rule).await;
        store.probe("one").await.unwrap();
        store.probe("two").await.unwrap();
        assert_eq!(*refused.lock(), expected);
    }
    for (status, code) in [(501, "NotImplemented"), (405, "MethodNotAllowed"), (404, "NoSuchKey")] {
        let rule = move |request: &mut Request| refusal(status, code).filter(|_| request.method() == "POST");
        store("s3", &[], rule).await.0.probe("check").await.unwrap();
    }
}

#[tokio::test]
async fn a_conflict_is_repeated_unless_the_name_is_taken() {
    // Only the fifth write has no conflict. The library itself gives up after the third.
    let conflicts = Mutex::new([true, true, true, true, false].into_iter());
    let rule = move |request: &mut Request| {
        let is_conflict = has(request, "if-none-match") && conflicts.lock().next().unwrap_or(true);
        refusal(409, "ConditionalRequestConflict").filter(|_| is_conflict)
    };
    let store = store("s3", &[], rule).await.0.patient(|_| ());
    store.put("a", vec!["one".into()], PutMode::Create).await.unwrap();
    assert!(store.put("a", vec!["two".into()], PutMode::Create).await.unwrap_err().is_taken());
}

#[tokio::test]
async fn the_probe_finds_flaws_and_leaves_nothing() {
    type Rule = fn(&mut Request) -> Option<Answer>;
    let rules: [(Rule, _); 3] = [
        (|it| it.headers_mut().remove("if-none-match").and(None), "ignores conditional writes"),
        (
            |it| refusal(400, "NotImplemented").filter(|_| has(it, "if-none-match")),
            "refuses conditional writes",
        ),
        (
            |it| (it.uri().query() > Some("list")).then(|| (200, "<ListBucketResult/>".to_owned())),
            "does not list",
        ),
    ];
    for (rule, flaw) in rules {
        let (store, objects) = store("s3", &[], rule).await;
        let error = store.probe("check").await.unwrap_err().to_string();
        assert!(error.contains(flaw) && objects.lock().is_empty(), "{error}");
    }
}

#[tokio::test]
async fn empty_variables_count_as_unset() {
    let names =
        ["AWS_ENDPOINT_URL_S3", "AWS_REGION", "AWS_SESSION_TOKEN", "AWS_VIRTUAL_HOSTED_STYLE_REQUEST"];
    let rule = |it: &mut Request| refusal(400, "InvalidToken").filter(|_| has(it, "x-amz-security-token"));
    store("s3", &names.map(|it| (it, "")), rule).await.0.probe("check").await.unwrap();
}

#[tokio::test]
async fn every_cloud_needs_tls_by_default() {
    for (scheme, name) in [("s3", "AWS_ALLOW_HTTP"), ("az", "AZURE_ALLOW_HTTP"), ("gs", "GOOGLE_ALLOW_HTTP")]
    {
        let (store, _) = store(scheme, &[(name, "")], |_| None).await;
        assert!(store.names("a").await.unwrap_err().to_string().contains(name));
    }
}

/// Opening sends no request.
#[test]
fn the_cloud_is_asked_for_credentials_only_on_request() {
    let partial = [
        ("AZURE_STORAGE_ACCOUNT_NAME", "dummy"),
        ("AZURE_CLIENT_ID", "dummy"),
        ("AZURE_CREDENTIAL_TYPE", "managed_identity"),
        ("AZURE_STORAGE_ACCOUNT_KEY", ""),
        ("AWS_ACCESS_KEY_ID", ""),
        ("GOOGLE_APPLICATION_CREDENTIALS", ""),
    ];
    for url in ["s3://logs", "az://logs", "gs://logs"] {
        let error = Store::open_with(url, &Variables::new(partial)).err().unwrap();
        assert!(error.contains(CREDENTIALS_VARIABLE), "{error}");
    }
    // For Google, the library would read the credentials in the home directory.
    let asked = Variables::new([&partial[..], &[(CREDENTIALS_VARIABLE, "instance")]].concat());
    assert!(["s3://logs", "az://logs"].iter().all(|url| Store::open_with(url, &asked).is_ok()));
}

#[test]
fn a_wrong_value_is_named_and_not_shown() {
    for (scheme, name, value) in [
        ("s3", "AWS_ENDPOINT", "secret:9000"),
        ("s3", "AWS_ENDPOINT", "http://a:secret@b"),
        ("s3", "AWS_ENDPOINT", "http://secret:99999"),
        ("s3", "AWS_REGION", "a secret"),
        ("s3", "AWS_SESSION_TOKEN", "secret\r"),
        ("az", "AZURE_STORAGE_ENDPOINT", "https://a/?sig=secret"),
        ("az", "AZURE_STORAGE_ACCOUNT_NAME", "a secret"),
        ("az", "AZURE_STORAGE_ACCOUNT_KEY", "a secret"),
        ("az", "AZURE_STORAGE_TOKEN", "secret\n"),
        ("gs", "GOOGLE_BASE_URL", "secret"),
        ("gs", "GOOGLE_APPLICATION_CREDENTIALS", "{\"private_key\": \"secret\"}"),
        ("gs", "GOOGLE_SERVICE_ACCOUNT_KEY", "\"secret\""),
    ] {
        let variables = Variables::new([&KEYS[..4], &[(name, value)]].concat());
        let error = Store::open_with(&format!("{scheme}://logs"), &variables).err().unwrap();
        assert!(error.contains(name) && !error.contains("secret"), "{error}");
    }
    for url in
        ["s3://key:secret@logs", "az://logs?sig=a", "file://relative", "/folder", "gs://", "s3://logs/../x"]
    {
        assert_eq!(Store::open_with(url, &Variables::new(KEYS)).err().as_deref(), Some(STORE_FORMS));
    }
}

#[tokio::test]
async fn a_write_closes_the_folders_of_helix_to_other_users_and_keeps_them_for_the_group() {
    use std::os::unix::fs::PermissionsExt;

    let root = tempfile::tempdir().unwrap();
    let folders = ["", "earlier", "foreign"].map(|it| root.path().join(it));
    for folder in &folders {
        std::fs::create_dir_all(folder).unwrap();
        std::fs::set_permissions(folder, PermissionsExt::from_mode(0o1775)).unwrap();
    }
    let store = Store::open(&format!("file://{}", root.path().display())).unwrap();
    for name in ["earlier/a/b", "new/a/b"] {
        store.put(name, Vec::new(), PutMode::Create).await.unwrap();
    }
    let mode = |folder: std::path::PathBuf| folder.metadata().unwrap().permissions().mode() & 0o7777;
    assert_eq!(folders.map(mode), [0o1775, 0o1770, 0o1775]);
    assert_eq!(mode(root.path().join("new")) & 0o007, 0);
}
