//! Keys in AWS's shared credentials file. It is read for each request, so that keys can be rotated.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use object_store::CredentialProvider;
use object_store::aws::AwsCredential;

use super::variables::Variables;
use crate::text_file;

pub(super) const VARIABLE: &str = "AWS_SHARED_CREDENTIALS_FILE";

#[derive(Debug)]
pub(super) struct KeyFile {
    path: PathBuf,
    profile: String,
}

/// `None` unless the profile has both keys, in a form that fits in a request.
pub fn parse(text: &str, profile: &str) -> Option<AwsCredential> {
    let (mut section, mut values) = ("default", BTreeMap::new());
    for line in text.lines().map(str::trim) {
        if let Some((name, _)) = line.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
            section = name.trim();
        } else if let Some((name, value)) = line.split_once('=').filter(|_| section == profile) {
            let word = value.split_whitespace().next().unwrap_or_default();
            values.insert(name.trim().to_lowercase(), word.trim_matches(['"', '\'']).to_owned());
        }
    }
    let mut take =
        |name| values.remove(name).filter(|it| !it.is_empty() && it.chars().all(|it| it.is_ascii_graphic()));
    Some(AwsCredential {
        key_id: take("aws_access_key_id")?,
        secret_key: take("aws_secret_access_key")?,
        token: take("aws_session_token"),
    })
}

impl KeyFile {
    pub(super) fn named_by(variables: &Variables, profile: Option<&str>) -> Option<Self> {
        Some(Self {
            path: variables.get(VARIABLE)?.into(),
            profile: profile.or(variables.get("AWS_PROFILE")).unwrap_or("default").to_owned(),
        })
    }

    fn read(&self) -> Result<Arc<AwsCredential>, String> {
        let (path, profile) = (self.path.display(), &self.profile);
        let text = text_file::read(&self.path)
            .map_err(|error| format!("can't read {path}: {error}; check {VARIABLE}"))?;
        let advice =
            || format!("give the section [{profile}] of {path} aws_access_key_id and aws_secret_access_key");
        parse(&text, profile).map(Arc::new).ok_or_else(advice)
    }
}

#[async_trait::async_trait]
impl CredentialProvider for KeyFile {
    type Credential = AwsCredential;

    async fn get_credential(&self) -> object_store::Result<Arc<AwsCredential>> {
        self.read().map_err(|reason| object_store::Error::Generic { store: "S3", source: reason.into() })
    }
}

#[test]
fn each_read_gives_the_current_keys_of_the_profile() {
    let folder = tempfile::tempdir().unwrap();
    let file = KeyFile { path: folder.path().join("keys"), profile: "logs".to_owned() };
    for id in ["old", "new"] {
        let own =
            format!("\u{feff}[logs]\r\nAWS_ACCESS_KEY_ID = {id} # today\r\naws_secret_access_key=\"s=\"\r\n");
        std::fs::write(&file.path, own + "[other]\naws_access_key_id=x\naws_session_token=t").unwrap();
        assert_eq!(
            *file.read().unwrap(),
            AwsCredential { key_id: id.into(), secret_key: "s=".into(), token: None }
        );
    }
    std::fs::write(&file.path, "[logs]\naws_secret_access_key=s").unwrap();
    assert!(file.read().unwrap_err().contains("[logs]"));
}
