//! Opens a container of Azure Blob Storage.

use object_store::azure::{AzureConfigKey as Key, MicrosoftAzure, MicrosoftAzureBuilder};

use super::answer::AZURE;
use super::http::Connector;
use super::policy;
use super::variables::{CREDENTIALS_VARIABLE, Form, Variables};

/// The library's names for the credentials that the variables themselves hold, each with its parts.
const GIVEN: [(&str, &[Key]); 4] = [
    ("bearer_token", &[Key::Token]),
    ("access_key", &[Key::AccessKey]),
    ("client_secret", &[Key::ClientId, Key::ClientSecret, Key::AuthorityId]),
    ("sas_token", &[Key::SasKey]),
];

fn form_of(key: &Key) -> Form {
    match key {
        Key::Endpoint | Key::AuthorityHost | Key::MsiEndpoint => Form::Address,
        Key::AccountName | Key::AuthorityId => Form::Name("write only the name or id"),
        Key::AccessKey | Key::EncryptionKey => Form::Base64,
        _ => Form::Line,
    }
}

pub(super) fn open(container: &str, variables: &Variables) -> Result<MicrosoftAzure, String> {
    let mut builder = MicrosoftAzureBuilder::new().with_retry(policy::of_library());
    // Container Apps and App Service name their identity service without the prefix.
    let identity = variables.settings("IDENTITY_ENDPOINT", form_of)?;
    for (key, value) in identity.into_iter().chain(variables.settings("AZURE_", form_of)?) {
        builder = builder.with_config(key, value);
    }
    // An emulator has a well-known account and key.
    let is_emulated = variables.get("AZURE_STORAGE_USE_EMULATOR") == Some("true");
    let has = |key: &Key| builder.get_config_value(key).is_some();
    if !is_emulated && !has(&Key::AccountName) {
        return Err("set AZURE_STORAGE_ACCOUNT_NAME to the storage account".to_owned());
    }
    if !is_emulated && !variables.asks_cloud() {
        let (kind, _) = GIVEN.into_iter().find(|(_, parts)| parts.iter().all(has)).ok_or_else(|| {
            format!(
                "set AZURE_STORAGE_ACCOUNT_KEY, or AZURE_STORAGE_SAS_TOKEN, or AZURE_CLIENT_ID with \
                 AZURE_CLIENT_SECRET and AZURE_TENANT_ID, or {CREDENTIALS_VARIABLE}=instance for the identity \
                 of this machine or pod"
            )
        })?;
        // Left to choose, the library may end at the metadata service.
        builder = builder.with_credential_type(kind);
    }
    let built = builder.with_container_name(container).with_http_connector(Connector(&AZURE)).build();
    built.map_err(|error| format!("{error}; check the variables that begin with AZURE_"))
}
