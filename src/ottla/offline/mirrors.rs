//! Keeps the mirrors of a restored or recovered cluster from following their sources' deletions.

use crate::metadata::MetadataImage;
use crate::metadata::mirror::{Mirror, MirrorState, ReadOnly};
use crate::metadata::record::Record;

/// The records that pause all running mirrors.
pub(super) fn pauses(image: &MetadataImage) -> Vec<Record> {
    let running = image
        .mirrors()
        .iter()
        .filter(|(_, it)| it.state == MirrorState::Running);
    let paused = |old: &Mirror| Mirror {
        state: MirrorState::Paused,
        ..old.clone()
    };
    running
        .map(|(name, it)| Record::of_mirror(name, &paused(it)))
        .collect()
}

/// Says what each mirror of the new cluster does at the start, and whether clients can write.
/// `flag` is the command's way to pause it.
pub(super) fn warnings(image: &MetadataImage, flag: &str) -> impl Iterator<Item = String> {
    let mirrors = image.mirrors();
    let of_mirrors = mirrors.iter().filter_map(move |(name, it)| {
        let deletions = if mirrors.standby() == Some(name) {
            "deletes the records that the source has deleted. As a standby, it also deletes the \
             topics, groups and ACLs that the source lacks, and such users if it copies users"
        } else {
            "deletes the records that the source has deleted"
        };
        match it.state {
            MirrorState::Running => Some(format!(
                "the mirror {name} connects to its source as soon as the cluster starts. It then \
                 {deletions}. To prevent that, add {flag}."
            )),
            MirrorState::Paused => Some(format!(
                "the mirror {name} starts paused. After `ottla mirror resume {name}`, it copies \
                 the source's settings and {deletions}."
            )),
            MirrorState::Promoted => None,
        }
    });
    let read_only = image.read_only().map(|reason| match reason {
        ReadOnly::Standby(name) => format!(
            "the cluster starts read-only, because it is a standby. If it is to be the active \
             cluster, run `ottla mirror promote {name} --force`."
        ),
        ReadOnly::Ordered => {
            "the cluster starts read-only, as a switch or an operator has left it. \
             If it is to be the active cluster, run `ottla cluster writable`."
                .to_owned()
        }
    });
    of_mirrors.chain(read_only)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::mirror::{MirrorOptions, Site, SourceSecret, Standing};

    fn mirror(state: MirrorState, is_standby: bool) -> Vec<Record> {
        let mirror = Mirror {
            options: MirrorOptions::default(),
            secret: SourceSecret::default(),
            source_cluster: String::new(),
            state,
            promoted: Vec::new(),
            acls: Vec::new(),
            quotas: Vec::new(),
        };
        let standing = Standing {
            is_standby,
            ..Standing::default()
        };
        vec![
            Record::of_mirror("m", &mirror),
            Record::of_mirror_standing("m", &standing),
        ]
    }

    #[test]
    fn a_report_names_what_a_standby_deletes_and_how_to_make_the_cluster_writable() {
        const RECORDS: &str = "deletes the records";
        const TOPICS: &str = "topics, groups and ACLs";
        const PROMOTE: &str = "`ottla mirror promote m --force`";
        const WRITABLE: &str = "`ottla cluster writable`";
        let read_only = Record::Site(Box::new(Site {
            is_read_only: true,
            ..Site::default()
        }));
        for (records, expected) in [
            (mirror(MirrorState::Running, false), vec![RECORDS]),
            (
                mirror(MirrorState::Running, true),
                vec![RECORDS, TOPICS, PROMOTE],
            ),
            (
                mirror(MirrorState::Paused, true),
                vec![RECORDS, TOPICS, PROMOTE],
            ),
            (mirror(MirrorState::Promoted, true), vec![]),
            (vec![read_only], vec![WRITABLE]),
        ] {
            let mut image = MetadataImage::default();
            image.apply_records(&records).unwrap();
            let report: String = warnings(&image, "--flag").collect();
            let mut found = vec![RECORDS, TOPICS, PROMOTE, WRITABLE];
            found.retain(|it| report.contains(it));
            assert_eq!(found, expected, "{report}");
        }
    }
}
