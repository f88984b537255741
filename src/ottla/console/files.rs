//! The files of `web/`, built into the binary as they are.

use std::sync::LazyLock;

macro_rules! files {
    ($($name:literal)*) => {
        &[$(($name, include_bytes!(concat!("web/", $name)))),*]
    };
}

const FILES: &[(&str, &[u8])] = files! {
    "index.html"
    "icon.svg"
    "style.css"
    "api.js"
    "chart.js"
    "decode.js"
    "detect.js"
    "dialog.js"
    "dom.js"
    "form.js"
    "format.js"
    "json.js"
    "main.js"
    "node.js"
    "pasted.js"
    "provider.js"
    "table.js"
    "transfer.js"
    "units.js"
    "views/access.js"
    "views/brokers.js"
    "views/clients.js"
    "views/columns.js"
    "views/deleted.js"
    "views/export.js"
    "views/group.js"
    "views/groups.js"
    "views/history.js"
    "views/letters.js"
    "views/messages.js"
    "views/mirrors.js"
    "views/overview.js"
    "views/problems.js"
    "views/produce.js"
    "views/reassign.js"
    "views/record.js"
    "views/register.js"
    "views/schedules.js"
    "views/schemas.js"
    "views/search.js"
    "views/settings.js"
    "views/signin.js"
    "views/storage.js"
    "views/topic.js"
    "views/topics.js"
    "views/transactions.js"
};

/// The one file that is not in `web/`: it is made from the tables of settings.
static SETTINGS: LazyLock<String> = LazyLock::new(super::settings::catalogue);

/// The content type and the bytes of a file.
pub(crate) fn find(name: &str) -> Option<(&'static str, &'static [u8])> {
    if name == "settings.json" {
        return Some(("application/json", SETTINGS.as_bytes()));
    }
    let (_, bytes) = FILES.iter().find(|(known, _)| *known == name)?;
    let content_type = match name.rsplit('.').next() {
        Some("html") => "text/html; charset=utf-8",
        Some("css") => "text/css; charset=utf-8",
        Some("js") => "text/javascript; charset=utf-8",
        Some("svg") => "image/svg+xml",
        _ => "text/plain; charset=utf-8",
    };
    Some((content_type, bytes))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_script_that_another_imports_is_built_in() {
        let mut count = 0;
        for (name, bytes) in FILES {
            let text = std::str::from_utf8(bytes).unwrap();
            for line in text.lines().filter(|line| line.starts_with("import ")) {
                let path = line.split('"').nth(1).unwrap();
                let here = name
                    .rsplit_once('/')
                    .map_or(String::new(), |(dir, _)| format!("{dir}/"));
                let imported = path
                    .strip_prefix("../")
                    .map_or_else(|| format!("{here}{}", &path[2..]), str::to_owned);
                assert!(find(&imported).is_some(), "{name} imports {imported}");
                count += 1;
            }
        }
        assert!(count > 0);
    }
}
