//! Lists a mirror's changes for the audit log. `UpdateMirror` holds only the new state, so it is
//! compared with the earlier metadata.

use ottla_metadata::MetadataImage;
use ottla_metadata::mirror::MirrorChange;
use ottla_wire::messages::update_mirror::UpdateMirrorRequest;
use ottla_wire::reader::Reader;

use super::targets::Target;

/// Completes the audit entries of an `UpdateMirror` request. It adds the source cluster's address
/// to the mirror's own entry, and appends an entry for each affected topic, ACL and quota. Does
/// nothing for a dry run or a malformed request.
pub(super) fn add_mirror_details(
    targets: &mut Vec<Target>,
    before: &MetadataImage,
    request: &mut Reader<'_>,
    version: i16,
) -> Option<()> {
    let request = UpdateMirrorRequest::decode(request, version).ok()?;
    let name = &request.name;
    let change = MirrorChange::decode(&request.change).filter(|it| !it.validate_only)?;
    let mirror = change
        .mirror
        .as_ref()
        .or_else(|| Some(before.mirrors().find(name)?));
    let source = match mirror {
        Some(mirror) => format!("source {}", mirror.options.source.join(",")),
        None => "no source".to_owned(),
    };
    let whole = targets.first_mut()?;
    whole.detail.get_or_insert_with(|| source.clone());
    let error = whole.error;
    targets.extend(
        change
            .effects(name, before)
            .into_iter()
            .map(|(resource, effect)| Target {
                name: resource,
                detail: Some(format!("{effect} (mirror {name}, {source})")),
                error,
            }),
    );
    Some(())
}
