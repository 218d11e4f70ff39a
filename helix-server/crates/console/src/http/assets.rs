//! The files of the page. They hold nothing secret, so everyone gets them.

use axum::http::header;
use axum::response::{IntoResponse, Response};

use super::refusal::Refusal;

/// Scripts and styles come from this node alone, nothing can embed the page, and no text becomes markup.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; \
                      connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; \
                      require-trusted-types-for 'script'; trusted-types 'none'";

const HTML: &str = "text/html; charset=utf-8";
const CSS: &str = "text/css; charset=utf-8";
const SCRIPT: &str = "text/javascript; charset=utf-8";
const IMAGE: &str = "image/svg+xml";

/// A file: its path, type and contents.
pub(super) type Asset = (&'static str, &'static str, &'static str);

macro_rules! asset {
    ($kind:ident, $file:literal) => {
        (concat!("/console/", $file), $kind, include_str!(concat!("../page/", $file)))
    };
}

pub(super) const ASSETS: &[Asset] = &[
    ("/", HTML, include_str!("../page/index.html")),
    asset!(CSS, "style.css"),
    asset!(IMAGE, "icon.svg"),
    asset!(CSS, "vendor/uPlot.min.css"),
    asset!(SCRIPT, "vendor/uPlot.iife.min.js"),
    asset!(SCRIPT, "access.js"),
    asset!(SCRIPT, "api.js"),
    asset!(SCRIPT, "app.js"),
    asset!(SCRIPT, "configs.js"),
    asset!(SCRIPT, "page.js"),
    asset!(SCRIPT, "quotas.js"),
    asset!(SCRIPT, "cluster/alarms.js"),
    asset!(SCRIPT, "cluster/disks.js"),
    asset!(SCRIPT, "cluster/events.js"),
    asset!(SCRIPT, "cluster/history.js"),
    asset!(SCRIPT, "cluster/moves.js"),
    asset!(SCRIPT, "cluster/overview.js"),
    asset!(SCRIPT, "cluster/recovery.js"),
    asset!(SCRIPT, "groups/group.js"),
    asset!(SCRIPT, "groups/group_changes.js"),
    asset!(SCRIPT, "groups/groups.js"),
    asset!(SCRIPT, "messages/browser.js"),
    asset!(SCRIPT, "messages/message.js"),
    asset!(SCRIPT, "messages/messages.js"),
    asset!(SCRIPT, "messages/search.js"),
    asset!(SCRIPT, "messages/search_form.js"),
    asset!(SCRIPT, "messages/shown.js"),
    asset!(SCRIPT, "messages/writing.js"),
    asset!(SCRIPT, "subjects/differences.js"),
    asset!(SCRIPT, "subjects/subject_changes.js"),
    asset!(SCRIPT, "subjects/subjects.js"),
    asset!(SCRIPT, "topics/topic.js"),
    asset!(SCRIPT, "topics/topic_changes.js"),
    asset!(SCRIPT, "topics/topics.js"),
    asset!(SCRIPT, "widgets/dom.js"),
    asset!(SCRIPT, "widgets/format.js"),
    asset!(SCRIPT, "widgets/forms.js"),
    asset!(SCRIPT, "widgets/graph.js"),
    asset!(SCRIPT, "widgets/links.js"),
    asset!(SCRIPT, "widgets/tables.js"),
];

/// Headers that protect the page in the user's browser.
const PROTECTION: [(&str, &str); 6] = [
    ("content-security-policy", POLICY),
    ("x-content-type-options", "nosniff"),
    ("x-frame-options", "DENY"),
    ("referrer-policy", "no-referrer"),
    ("cross-origin-opener-policy", "same-origin"),
    ("cross-origin-resource-policy", "same-origin"),
];

/// The response with a file. Browsers ask for it again each time, since it may come from another release.
pub(super) fn response((_, kind, text): &Asset) -> Response {
    (PROTECTION, [(header::CONTENT_TYPE, *kind), (header::CACHE_CONTROL, "no-cache")], *text).into_response()
}

/// A page that tells a browser why it has been refused.
pub(crate) fn failure_page(title: &'static str, refusal: &Refusal) -> Response {
    let reason = format!("{:.1000}", refusal.reason).replace('&', "&amp;").replace('<', "&lt;");
    let page = include_str!("../page/failure.html").replace("TITLE", title).replace("REASON", &reason);
    let headers = [(header::CONTENT_TYPE, HTML), (header::CACHE_CONTROL, "no-store")];
    (refusal.status, PROTECTION, headers, page).into_response()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The page must work where there is no other network.
    #[test]
    fn the_page_loads_nothing_from_elsewhere() {
        for (path, _, text) in ASSETS {
            let code =
                text.split_once("*/").filter(|_| text.starts_with("/*!")).map_or(*text, |(_, code)| code);
            let without_names = code.replace("http://www.w3.org/", "");
            assert!(!without_names.contains("://"), "{path}");
            for unsafe_sink in ["innerHTML", "outerHTML", "insertAdjacentHTML", "document.write", "eval("] {
                assert!(!text.contains(unsafe_sink), "{path} uses {unsafe_sink}");
            }
        }
    }

    #[test]
    fn every_file_that_the_page_names_exists() {
        let exists = |path: &str| ASSETS.iter().any(|(known, ..)| *known == path);
        let named = regex::Regex::new(r##"(?m)(?:^(?:import .*|\}) from |src=|href=)"([^"#]+)""##).unwrap();
        for (path, _, text) in ASSETS {
            for name in named.captures_iter(text).map(|found| found[1].to_owned()) {
                let url = url::Url::parse("http://node").and_then(|it| it.join(path)?.join(&name)).unwrap();
                assert!(exists(url.path()), "{path} names {name}");
            }
        }
    }
}
