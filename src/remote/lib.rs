//! The object store behind tiered storage and backups.
