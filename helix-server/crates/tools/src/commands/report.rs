//! `helix-server report`.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use clap::Args;
use flate2::Compression;
use flate2::write::GzEncoder;
use helix_platform::env::Env;
use helix_platform::ops::reports::recovery_plan::ClusterRequest;

use super::failure::Failure;
use super::input::node_address::{NodeArgs, failure};
use super::output::{Output, warn};

const FOLDER: &str = "helix-report";

/// The arguments of `report`.
#[derive(Debug, PartialEq, Eq, Args)]
pub struct ReportArgs {
    #[command(flatten)]
    node: NodeArgs,
    /// The archive, which must not exist [default: helix-report-TIME.tar.gz]
    #[arg(long, short, value_name = "FILE")]
    output: Option<PathBuf>,
}

impl ReportArgs {
    pub(super) fn run(&self) -> Result<(), Failure> {
        let files: BTreeMap<String, String> =
            self.node.find()?.ask(&ClusterRequest::Report).map_err(failure)?;
        let now_s = Env::real().unix_ms().max(0).unsigned_abs() / 1000;
        let path = self.output.clone().unwrap_or_else(|| format!("{FOLDER}-{now_s}.tar.gz").into());
        write_archive(&path, &files, now_s)
            .map_err(|error| format!("can't write {}: {error}", path.display()))?;
        for node in files.keys().filter_map(|name| name.strip_suffix("/missing.txt")) {
            warn(&format!("{node} has not responded, so add its log by hand"));
        }
        let text = "It has no records and no secrets, but the names of topics, users and hosts.";
        Ok(Output::new(false).text(&format!("wrote {}\n{text}\n", path.display()))?)
    }
}

fn write_archive(path: &Path, files: &BTreeMap<String, String>, now_s: u64) -> io::Result<()> {
    let file = File::options().write(true).create_new(true).mode(0o600).open(path)?;
    let mut archive = tar::Builder::new(GzEncoder::new(file, Compression::default()));
    for (name, text) in files {
        let mut header = tar::Header::new_gnu();
        header.set_mode(0o644);
        header.set_uid(0);
        header.set_gid(0);
        header.set_mtime(now_s);
        header.set_size(text.len() as u64);
        // Other nodes choose the names. The library refuses those that would leave the folder.
        archive.append_data(&mut header, format!("{FOLDER}/{name}"), text.as_bytes())?;
    }
    archive.into_inner()?.finish()?.sync_all()
}

#[cfg(test)]
mod tests {
    use flate2::read::GzDecoder;

    use super::*;

    #[test]
    fn all_files_are_in_the_folder_of_the_archive() {
        let dir = tempfile::tempdir().unwrap();
        let write = |archive: &str, name: &str| {
            write_archive(&dir.path().join(archive), &[(name.to_owned(), "text".to_owned())].into(), 5)
        };
        assert!(write("escapes", "../../.profile").is_err());
        write("stays", "node-1/health.txt").unwrap();
        let mut archive = tar::Archive::new(GzDecoder::new(File::open(dir.path().join("stays")).unwrap()));
        archive.unpack(dir.path()).unwrap();
        let text = std::fs::read_to_string(dir.path().join("helix-report/node-1/health.txt"));
        assert_eq!(text.unwrap(), "text");
    }
}
