//! Opens a bucket of Google Cloud Storage.

use object_store::ClientOptions;
use object_store::gcp::{GoogleCloudStorage, GoogleCloudStorageBuilder, GoogleConfigKey as Key};

use super::answer::GOOGLE;
use super::http::Connector;
use super::policy;
use super::variables::{CREDENTIALS_VARIABLE, Form, Variables};

/// Without one of these, the library asks the metadata service.
const GIVEN: [Key; 4] =
    [Key::ApplicationCredentials, Key::ServiceAccount, Key::ServiceAccountKey, Key::BearerToken];
const ADVICE: &str = "set GOOGLE_APPLICATION_CREDENTIALS to the file with a service account's JSON key, or \
                      GOOGLE_SERVICE_ACCOUNT_KEY to that key";

fn form_of(key: &Key) -> Form {
    match key {
        Key::BaseUrl => Form::Address,
        Key::BearerToken => Form::Line,
        _ => Form::Any,
    }
}

pub(super) fn open(bucket: &str, variables: &Variables) -> Result<GoogleCloudStorage, String> {
    // For Google alone, the library's own options allow connections without TLS.
    let mut builder = GoogleCloudStorageBuilder::new().with_client_options(ClientOptions::new());
    for (key, value) in variables.settings("GOOGLE_", form_of)? {
        builder = builder.with_config(key, value);
    }
    if !variables.asks_cloud() && GIVEN.iter().all(|key| builder.get_config_value(key).is_none()) {
        return Err(format!(
            "{ADVICE}, or {CREDENTIALS_VARIABLE}=instance for the account of this machine or pod"
        ));
    }
    // Bulk deletes use the JSON API. In its answers, the library takes a missing bucket for missing objects.
    let builder = builder.with_disable_bulk_delete(true);
    let builder = builder.with_retry(policy::of_library()).with_http_connector(Connector(&GOOGLE));
    builder.with_bucket_name(bucket).build().map_err(|error| {
        // The library's text may quote the key, also one that was given in place of a path.
        let mut causes = std::iter::successors(Some(&error as &dyn std::error::Error), |it| it.source());
        let unreadable = causes.find_map(|it| it.downcast_ref::<std::io::Error>());
        let reason = unreadable.map_or("they are not valid".to_owned(), ToString::to_string);
        format!("can't use Google's credentials: {reason}; {ADVICE}")
    })
}
