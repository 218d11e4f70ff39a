//! `helix-server report`.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use clap::Args;
use flate2::Compression;
use flate2::write::GzEncoder;

use super::failure::Failure;
use super::node_address::{NodeArgs, failure};
use super::output::{Output, warn};
use crate::env::Env;
use crate::ops::recovery_plan::ClusterRequest;

const FOLDER: &str = "helix-report";
const BLOCK_BYTES: usize = 512;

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
    let mut out = GzEncoder::new(file, Compression::default());
    for (name, text) in files {
        out.write_all(&tar_header(name, text.len(), now_s)?)?;
        out.write_all(text.as_bytes())?;
        out.write_all(&[0; BLOCK_BYTES][..text.len().next_multiple_of(BLOCK_BYTES) - text.len()])?;
    }
    out.write_all(&[0; 2 * BLOCK_BYTES])?;
    out.finish()?.sync_all()
}

/// The header of a regular file, in the POSIX format. Other nodes choose the names, which must stay in the
/// folder.
fn tar_header(name: &str, bytes: usize, now_s: u64) -> io::Result<[u8; BLOCK_BYTES]> {
    let is_plain = name.chars().all(|it| it.is_ascii_alphanumeric() || "-./".contains(it));
    if !is_plain || name.contains("..") || name.len() > 80 {
        return Err(io::Error::other(format!("a node has sent a file with the name {name:?}")));
    }
    let (mut header, path) = ([0; BLOCK_BYTES], format!("{FOLDER}/{name}"));
    let numbers = format!("{:07o}\0{:07o}\0{:07o}\0{bytes:011o}\0{now_s:011o}\0        0", 0o644, 0, 0);
    for (at, field) in [(0, &*path), (100, &numbers), (257, "ustar\u{0}00")] {
        header[at..at + field.len()].copy_from_slice(field.as_bytes());
    }
    let checksum: u32 = header.iter().copied().map(u32::from).sum();
    header[148..155].copy_from_slice(format!("{checksum:06o}\0").as_bytes());
    Ok(header)
}
