//! The directory of profiles: `NAME.conf` for each, `NAME.password` if it has a saved password, the
//! files of `ottla login`, and `current` with a name.
//!
//! Only the owner can read what is written here, and each file is replaced in one step.

use std::ffi::OsString;
use std::fs;
use std::io::{self, ErrorKind};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, anyhow, bail};
use ottla_client::HostPort;
use ottla_config::Secret;
use ottla_config::source::file;
use ottla_platform::shell::shell_word;

use super::text::{self, FLAGS, Settings};
use crate::credentials::addresses;
use crate::private_file;

const CURRENT: &str = "current";
const ENDING: &str = ".conf";
const NAME_BYTES_MAX: usize = 100;

pub struct Store {
    directory: PathBuf,
}

pub struct Profile {
    name: String,
    directory: PathBuf,
    pub(super) settings: Settings,
}

/// Where a profile keeps the login of `ottla login`.
#[derive(Clone)]
pub struct LoginFiles {
    pub token: PathBuf,
    pub renewal: PathBuf,
    pub lock: PathBuf,
    pub consoles: PathBuf,
}

impl LoginFiles {
    fn of(directory: &Path, name: &str) -> Self {
        let file = |ending| directory.join(format!("{name}.{ending}"));
        Self {
            token: file("token"),
            renewal: file("renewal"),
            lock: file("lock"),
            consoles: file("consoles"),
        }
    }

    /// Only `ottla login` writes a renewal. Without one, a token's file may be the user's own.
    pub(crate) fn remove_tokens(&self) -> Result<()> {
        if self.renewal.exists() {
            remove(&self.token)?;
        }
        remove(&self.renewal)
    }
}

fn is_name(name: &str) -> bool {
    name.starts_with(char::is_alphanumeric)
        && name.len() <= NAME_BYTES_MAX
        && name
            .chars()
            .all(|c| c.is_alphanumeric() || "._-".contains(c))
}

/// The name of the file with a profile's saved password.
pub(super) fn saved_password(name: &str) -> String {
    format!("{name}.password")
}

/// The path with a leading `~` replaced by the home directory, as a shell would do.
pub fn expand_home(path: &Path) -> PathBuf {
    match (path.strip_prefix("~"), std::env::home_dir()) {
        (Ok(rest), Some(home)) => home.join(rest),
        _ => path.to_owned(),
    }
}

impl Store {
    pub fn find() -> Result<Self> {
        let named = std::env::var_os("XDG_CONFIG_HOME").map(PathBuf::from);
        let usual = std::env::home_dir().map(|home| home.join(".config"));
        let base = named.into_iter().chain(usual).find(|it| it.is_absolute());
        let base =
            base.context("there is no directory for profiles: set HOME or XDG_CONFIG_HOME")?;
        Ok(Self {
            directory: base.join("ottla/profiles"),
        })
    }

    pub(super) fn file(&self, name: &str) -> Result<PathBuf> {
        if !is_name(name) {
            bail!(
                "{name:?} is not a valid profile name: start with a letter or digit, and use up to \
                 {NAME_BYTES_MAX} letters, digits, dots, dashes and underscores"
            );
        }
        Ok(self.directory.join(format!("{name}{ENDING}")))
    }

    /// The file of a profile that exists.
    pub(super) fn existing(&self, name: &str) -> Result<PathBuf> {
        let path = self.file(name)?;
        if matches!(path.try_exists(), Ok(false)) {
            bail!(
                "there is no profile {name}: `ottla profile list` shows the profiles, and `ottla profile use NAME` selects one"
            );
        }
        Ok(path)
    }

    pub fn names(&self) -> Result<Vec<String>> {
        let entries = match fs::read_dir(&self.directory) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
            entries => entries.and_then(Iterator::collect::<io::Result<Vec<_>>>),
        };
        let entries =
            entries.with_context(|| format!("cannot read {}", self.directory.display()))?;
        let mut names: Vec<_> = entries
            .iter()
            .filter_map(|entry| Some(entry.file_name().to_str()?.strip_suffix(ENDING)?.to_owned()))
            .filter(|name| is_name(name))
            .collect();
        names.sort();
        Ok(names)
    }

    pub fn current(&self) -> Result<Option<String>> {
        let path = self.directory.join(CURRENT);
        // `exists` is also false for a service that may not enter its home directory.
        if !path.exists() {
            return Ok(None);
        }
        let name = file::read_text(&path)?.trim().to_owned();
        Ok(Some(name).filter(|name| !name.is_empty()))
    }

    pub(super) fn select(&self, name: Option<&str>) -> Result<()> {
        let path = self.directory.join(CURRENT);
        match name {
            Some(name) => private_file::write(&path, &format!("{name}\n")),
            None => remove(&path),
        }
    }

    pub(super) fn text(&self, name: &str) -> Result<String> {
        Ok(file::read_text(&self.existing(name)?)?)
    }

    pub fn load(&self, name: &str) -> Result<Profile> {
        let path = self.file(name)?;
        let settings = text::parse(&self.text(name)?)
            .map_err(|error| anyhow!("{}: {error}", path.display()))?;
        Ok(Profile {
            name: name.to_owned(),
            directory: self.directory.clone(),
            settings,
        })
    }

    pub(crate) fn load_if_present(&self, name: &str) -> Result<Option<Profile>> {
        let exists = self.file(name)?.exists();
        exists.then(|| self.load(name)).transpose()
    }

    /// Saves a profile and its new password. A saved password that the profile no longer uses is
    /// removed.
    pub(super) fn save(&self, name: &str, text: &str, password: Option<&Secret>) -> Result<()> {
        let path = self.file(name)?;
        let saved = self.directory.join(saved_password(name));
        if let Some(password) = password {
            private_file::write(&saved, password.expose())?;
        }
        private_file::write(&path, text)?;
        if self.load(name)?.path("password-file").as_ref() != Some(&saved) {
            remove(&saved)?;
        }
        Ok(())
    }

    pub(super) fn delete(&self, name: &str) -> Result<()> {
        let path = self.existing(name)?;
        remove(&self.directory.join(saved_password(name)))?;
        let login = LoginFiles::of(&self.directory, name);
        login.remove_tokens()?;
        remove(&login.lock)?;
        remove(&login.consoles)?;
        remove(&path)
    }
}

fn remove(path: &Path) -> Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        outcome => outcome.with_context(|| format!("cannot remove {}", path.display())),
    }
}

impl Profile {
    pub fn name(&self) -> &str {
        &self.name
    }

    pub fn get(&self, key: &str) -> Option<&str> {
        self.settings.get(key).map(String::as_str)
    }

    pub fn brokers(&self) -> Option<Vec<HostPort>> {
        addresses(self.get("bootstrap")?).ok()
    }

    pub fn login_files(&self) -> LoginFiles {
        LoginFiles::of(&self.directory, &self.name)
    }

    /// A relative path is resolved against the directory of the profiles.
    pub fn path(&self, key: &str) -> Option<PathBuf> {
        Some(self.directory.join(expand_home(Path::new(self.get(key)?))))
    }

    /// The wanted settings as words of a command line.
    pub fn flags(&self, is_wanted: impl Fn(&str) -> bool) -> Result<Vec<OsString>> {
        let mut words = Vec::new();
        for flag in FLAGS.into_iter().filter(|flag| is_wanted(flag)) {
            let Some((value, path)) = self.get(flag).zip(self.path(flag)) else {
                continue;
            };
            let mut word = OsString::from(format!("--{flag}"));
            if text::is_path(flag) {
                self.check_private(&path)?;
                word.push("=");
                word.push(path);
            } else if flag != "tls" {
                word.push(format!("={value}"));
            }
            words.push(word);
        }
        Ok(words)
    }

    /// Refuses a saved password that other users can read, as ssh refuses such a key.
    fn check_private(&self, path: &Path) -> Result<()> {
        let is_open = |found: fs::Metadata| found.permissions().mode() & 0o077 != 0;
        if path == self.directory.join(saved_password(&self.name))
            && fs::metadata(path).is_ok_and(is_open)
        {
            bail!(
                "other users have access to the saved password of profile {}: run `chmod 600 {}`",
                self.name,
                shell_word(&path.to_string_lossy())
            );
        }
        Ok(())
    }
}
