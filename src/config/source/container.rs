//! The defaults that apply only inside ottla's container image.

mod listener;
mod volume;

use std::io;

use ottla_storage::{journal, meta_properties};

use crate::ConfigError;
use volume::Contents;

pub use listener::own_bootstrap;

/// Whether this process runs in ottla's image.
pub fn is_inside() -> bool {
    std::env::var_os("OTTLA_IMAGE_LOG_DIRS").is_some()
}

/// Replaces the image's default data directory with a volume that was mounted for Kafka, where that
/// is safe. Returns warnings.
pub(crate) fn choose_data_dir(
    dir: &mut String,
    log_dir: Option<&str>,
) -> Result<Vec<String>, ConfigError> {
    let mounts = ottla_platform::container::mount_points().map_err(|error| {
        let reason = format!("cannot list the container's volumes ({error}): name the data directory in KAFKA_LOG_DIRS");
        ConfigError::refused("log.dirs", reason)
    })?;
    let volumes = volume::mounted(dir, log_dir, &mounts);
    let choice = volume::choose(dir, volumes, contents).map_err(|candidates| {
        let reason = format!(
            "the volumes at {} could each be meant for the records: name one in KAFKA_LOG_DIRS",
            candidates.join(" and ")
        );
        ConfigError::refused("log.dirs", reason)
    })?;
    let chosen = choice.dir.to_owned();
    let warnings = choice.unused.iter().map(|unused| {
        format!(
            "the volume at {unused} is not used, because {chosen} already holds data: make sure that \
             {chosen} is on a volume that you keep (see docs/docker.md)"
        )
    });
    let warnings = warnings.collect();
    *dir = chosen;
    Ok(warnings)
}

/// Warns about each volume that is mounted at a path of Kafka's images, but gets no records because
/// of the user's own `log.dirs`.
pub(crate) fn warnings_about_given_dirs(dirs: &str) -> Vec<String> {
    if !is_inside() {
        return Vec::new();
    }
    let mounts = match ottla_platform::container::mount_points() {
        Ok(mounts) => mounts,
        Err(error) => return vec![format!("cannot list the container's volumes: {error}")],
    };
    let warning = |unused| {
        format!(
            "the volume at {unused} is not used for records, because log.dirs is {dirs}: make sure \
             that log.dirs is on a volume that you keep (see docs/docker.md)"
        )
    };
    volume::unused_by(dirs, &mounts)
        .into_iter()
        .map(warning)
        .collect()
}

fn contents(dir: &str) -> Contents {
    let entries = std::fs::read_dir(dir).and_then(Iterator::collect::<io::Result<Vec<_>>>);
    let entries = match entries {
        Ok(entries) => entries,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Contents::Nothing,
        Err(_) => return Contents::Other,
    };
    // Match by prefix, because the names of a file's copies start with the file's name.
    let has = |name: &str| {
        entries
            .iter()
            .any(|entry| entry.file_name().to_string_lossy().starts_with(name))
    };
    if has(journal::FILE_NAME) {
        Contents::Ottla
    } else if has(meta_properties::FILE) {
        Contents::Other
    } else {
        Contents::Nothing
    }
}
