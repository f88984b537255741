//! The two ways in which the tests of the coordinators make a cluster read-only.

use ottla_metadata::MetadataImage;
use ottla_metadata::mirror::{Mirror, MirrorOptions, MirrorState, Site, SourceSecret, Standing};
use ottla_metadata::record::Record;

pub(crate) fn make_read_only(image: &mut MetadataImage) {
    let site = Site {
        is_read_only: true,
        ..Site::default()
    };
    image
        .apply_records(&[Record::Site(Box::new(site))])
        .unwrap();
}

pub(crate) fn make_standby(image: &mut MetadataImage) {
    let mirror = Mirror {
        options: MirrorOptions::default(),
        secret: SourceSecret::default(),
        source_cluster: "other".to_owned(),
        state: MirrorState::Running,
        promoted: Vec::new(),
        acls: Vec::new(),
        quotas: Vec::new(),
    };
    let standing = Standing {
        is_standby: true,
        ..Standing::default()
    };
    let records = [
        Record::of_mirror("m", &mirror),
        Record::of_mirror_standing("m", &standing),
    ];
    image.apply_records(&records).unwrap();
}
