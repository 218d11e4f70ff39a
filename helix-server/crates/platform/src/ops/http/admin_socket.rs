//! The socket in the data directory that serves the same HTTP routes as `--http-listen`. Only the node's user
//! can open it, so it needs no other access control.

use std::fs::{self, File, Permissions};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};

use socket2::{Domain, SockAddr, Socket, Type};

/// Name of the socket in the data directory.
pub const ADMIN_SOCKET: &str = "admin.sock";
/// The longest path that the system accepts for a socket.
const MAX_PATH_BYTES: usize = 107;
/// Most connections that may wait to be accepted.
const BACKLOG: i32 = 16;

/// The file of a socket that listens. It is removed when this is dropped.
#[derive(Debug)]
pub struct SocketFile {
    path: PathBuf,
    /// The numbers of its device and inode.
    identity: (u64, u64),
}

impl Drop for SocketFile {
    fn drop(&mut self) {
        // By now another process may use the directory, and have a socket of its own there.
        if identity(&self.path).is_ok_and(|found| found == self.identity)
            && let Err(error) = fs::remove_file(&self.path)
        {
            tracing::debug!(%error, "can't remove {}", self.path.display());
        }
    }
}

fn identity(path: &Path) -> io::Result<(u64, u64)> {
    fs::symlink_metadata(path).map(|file| (file.dev(), file.ino()))
}

/// A path of the socket that is short enough. It may lead through the opened directory, which must stay open
/// while the path is used.
pub(super) fn short_path(data_dir: &Path) -> io::Result<(PathBuf, Option<File>)> {
    let path = data_dir.join(ADMIN_SOCKET);
    if path.as_os_str().len() <= MAX_PATH_BYTES {
        return Ok((path, None));
    }
    let directory = File::open(data_dir)?;
    let path = format!("/proc/self/fd/{}/{ADMIN_SOCKET}", directory.as_raw_fd());
    Ok((path.into(), Some(directory)))
}

/// Listens on the socket of a data directory that this process has locked. Replaces the file that a killed
/// process has left.
///
/// # Errors
/// If the file system has no sockets, or the directory can't be written.
pub fn listen(data_dir: &Path) -> io::Result<(UnixListener, SocketFile)> {
    let path = data_dir.join(ADMIN_SOCKET);
    match fs::remove_file(&path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    let (short, _directory) = short_path(data_dir)?;
    let socket = Socket::new(Domain::UNIX, Type::STREAM, None)?;
    socket.bind(&SockAddr::unix(short)?)?;
    // Others can't connect in between, because the socket doesn't listen yet.
    fs::set_permissions(&path, Permissions::from_mode(0o600))?;
    let file = SocketFile { identity: identity(&path)?, path };
    socket.listen(BACKLOG)?;
    socket.set_nonblocking(true)?;
    Ok((socket.into(), file))
}

/// Connects to the node that uses a data directory.
///
/// # Errors
/// If no node uses it, or if it belongs to another user.
pub(crate) fn connect(data_dir: &Path) -> io::Result<UnixStream> {
    let (short, _directory) = short_path(data_dir)?;
    UnixStream::connect(short)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_user_can_open_the_socket_and_a_stale_file_is_replaced() {
        let parent = tempfile::tempdir().unwrap();
        let long = parent.path().join("d".repeat(120));
        fs::create_dir(&long).unwrap();
        for data_dir in [parent.path(), &long] {
            let path = data_dir.join(ADMIN_SOCKET);
            drop(UnixListener::bind(parent.path().join("stale")).unwrap());
            fs::rename(parent.path().join("stale"), &path).unwrap();
            assert_eq!(connect(data_dir).unwrap_err().kind(), io::ErrorKind::ConnectionRefused);
            let (_listener, file) = listen(data_dir).unwrap();
            assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
            connect(data_dir).unwrap();
            drop(file);
            assert!(!path.exists());
        }
    }

    #[test]
    fn the_socket_of_the_next_process_is_not_removed() {
        let directory = tempfile::tempdir().unwrap();
        let (_first, file) = listen(directory.path()).unwrap();
        let (_second, _its_file) = listen(directory.path()).unwrap();
        drop(file);
        connect(directory.path()).unwrap();
    }
}
