//! Files with secrets, read as people save them: with a byte-order mark, in UTF-16, with a line end
//! of any kind.

use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use ottla_config::Secret;

use super::SetupError;

/// No key store or password is longer; a wrong path may name a file that is.
const BYTES_MAX: u64 = 16 << 20;

pub(super) fn read(path: &Path) -> Result<Vec<u8>, SetupError> {
    use std::io::Read as _;
    let mut bytes = Vec::new();
    let read =
        std::fs::File::open(path).and_then(|file| file.take(BYTES_MAX).read_to_end(&mut bytes));
    read.map_err(|cause| SetupError::Read {
        path: path.to_owned(),
        cause,
    })?;
    Ok(bytes)
}

/// `None` if the bytes are no text.
pub(super) fn text(bytes: &[u8]) -> Option<String> {
    let (text, _, is_malformed) = encoding_rs::UTF_8.decode(bytes);
    (!is_malformed).then(|| text.into_owned())
}

/// The text of a file with a password, a token or the cluster's secret, without its line end.
///
/// # Errors
/// It can't be read, is empty, or is no text.
pub fn read_secret(path: &Path) -> Result<Secret, SetupError> {
    let problem = |problem: &str| SetupError::content(path.display(), problem);
    let text = text(&read(path)?)
        .ok_or_else(|| problem("is not a text file: encode random bytes with base64"))?;
    match text.trim_end_matches(['\r', '\n']) {
        "" => Err(problem("is empty")),
        secret => Ok(secret.to_owned().into()),
    }
}

/// Whether a password has white space that was probably saved with it by accident. It is part of
/// the password all the same.
pub fn has_stray_space(password: &Secret) -> bool {
    let text = password.expose();
    text != text.trim() || text.contains(['\r', '\n'])
}

/// Warns if every user of the machine can read the file.
pub(super) fn warn_if_public(path: &Path) {
    if std::fs::metadata(path).is_ok_and(|found| found.permissions().mode() & 0o004 != 0) {
        tracing::warn!(path = %path.display(), "every user of this machine can read this secret: chmod 600 it");
    }
}
