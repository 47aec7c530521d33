//! The web page of an agent. It has no build step: browsers get the files of this folder as they
//! are.
//!
//! Browsers limit the connections to one address, so only the three most recently used tabs receive
//! all events. Further tabs stay current, but list only the changes of a member's status. If the
//! page loses events, as when its agent restarts, it marks the gap and lists the changes that the
//! next view shows.

pub(crate) mod view;

use std::sync::{Arc, LazyLock};
use std::time::Duration;

use axum::http::HeaderMap;
use axum::http::header::{
    CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE, REFERRER_POLICY, X_CONTENT_TYPE_OPTIONS,
};
use axum::routing::get;
use axum::{Json, Router};
use headcount::internal::Reader;
use headcount::internal::text::shell_word;

use crate::agent::handlers::App;
use crate::api::groups::GroupView;
use view::PageView;

/// The page loads nothing from other hosts, runs no script of another origin, and cannot be framed.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; \
                      img-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'";

const HTML: &str = "text/html; charset=utf-8";
const STYLE: &str = "text/css; charset=utf-8";
const SCRIPT: &str = "text/javascript; charset=utf-8";
const ICON: &str = "image/svg+xml";

/// Path, content type and text of a file.
type File = (&'static str, &'static str, &'static str);

const FILES: &[File] = &[
    ("/", HTML, include_str!("index.html")),
    ("/page/page.css", STYLE, include_str!("page.css")),
    ("/page/panels.css", STYLE, include_str!("panels.css")),
    ("/page/icon.svg", ICON, include_str!("icon.svg")),
    ("/page/dom.js", SCRIPT, include_str!("dom.js")),
    ("/page/drawer.js", SCRIPT, include_str!("drawer.js")),
    ("/page/events.js", SCRIPT, include_str!("events.js")),
    ("/page/feed.js", SCRIPT, include_str!("feed.js")),
    ("/page/groups.js", SCRIPT, include_str!("groups.js")),
    ("/page/matrix.js", SCRIPT, include_str!("matrix.js")),
    ("/page/members.js", SCRIPT, include_str!("members.js")),
    ("/page/names.js", SCRIPT, include_str!("names.js")),
    ("/page/page.js", SCRIPT, include_str!("page.js")),
    ("/page/ring.js", SCRIPT, include_str!("ring.js")),
    ("/page/store.js", SCRIPT, include_str!("store.js")),
    ("/page/theme.js", SCRIPT, include_str!("theme.js")),
    ("/page/words.js", SCRIPT, include_str!("words.js")),
    ("/page/zones.js", SCRIPT, include_str!("zones.js")),
];

/// What only a local cluster serves.
const LOCAL_FILES: &[File] = &[
    ("/page/local.css", STYLE, include_str!("local.css")),
    ("/page/local.js", SCRIPT, include_str!("local.js")),
    ("/page/local-views.js", SCRIPT, include_str!("local-views.js")),
];

/// The end of the page's head in a local cluster.
const LOCAL_HEAD: &str = r#"<link rel="stylesheet" href="/page/local.css">
<script type="module" src="/page/local.js"></script>
</head>"#;

/// The page at `/`, its files, and the view that it shows.
pub(crate) fn routes(app: Arc<App>) -> Router {
    let view = get(async move |headers: HeaderMap| {
        let mut view = app.fresh_view(Duration::MAX).await;
        let flags = agent_flag(&headers).unwrap_or_default();
        view.problems.iter_mut().for_each(|problem| Reader::Agent(&flags).adapt(problem));
        Json(PageView::new(view, &GroupView::all(&app.node)))
    });
    files().route("/page/view", view)
}

/// The flag that makes a command reach this agent as the page does. `None` for the default address.
fn agent_flag(headers: &HeaderMap) -> Option<String> {
    let address = headers.get("headcount-page-address")?.to_str().ok()?;
    let is_default = ["127.0.0.1:7947", "localhost:7947"].contains(&address);
    (!is_default).then(|| format!(" --agent {}", shell_word(address)))
}

/// The page at `/`, and its files.
pub(crate) fn files() -> Router {
    serve(FILES.iter().copied())
}

/// As [`files`], with the controls of a local cluster.
pub(crate) fn local_files() -> Router {
    static PAGE: LazyLock<String> =
        LazyLock::new(|| include_str!("index.html").replace("</head>", LOCAL_HEAD));
    let others = FILES.iter().chain(LOCAL_FILES).copied().filter(|(path, ..)| *path != "/");
    serve(others.chain([("/", HTML, PAGE.as_str())]))
}

fn serve(files: impl Iterator<Item = File>) -> Router {
    files.fold(Router::new(), |router, (path, content_type, text)| {
        let headers = [
            (CONTENT_TYPE, content_type),
            // The next version of the agent serves other files under the same paths.
            (CACHE_CONTROL, "no-cache"),
            (X_CONTENT_TYPE_OPTIONS, "nosniff"),
            (REFERRER_POLICY, "no-referrer"),
            (CONTENT_SECURITY_POLICY, POLICY),
        ];
        router.route(path, get(move || async move { (headers, text) }))
    })
}

#[cfg(test)]
mod tests {
    use headcount::Event;

    use super::*;

    #[test]
    fn every_file_that_the_page_loads_is_served() {
        let modules = |text: &'static str| text.split("from \"./").skip(1);
        let assets = |text: &'static str| text.split("\"/page/").skip(1);
        let loaded = FILES.iter().flat_map(|(.., text)| modules(text).chain(assets(text)));
        let mut names: Vec<&str> = loaded.filter_map(|rest| rest.split('"').next()).collect();
        names.sort_unstable();
        names.dedup();
        names.retain(|name| *name != "view");
        assert_eq!(names.len(), FILES.len() - 1, "all but the page itself: {names:?}");
        for name in names {
            let path = format!("/page/{name}");
            assert!(FILES.iter().any(|(served, ..)| *served == path), "{path}");
        }
    }

    #[test]
    fn the_page_listens_to_every_event_of_the_cluster() {
        let listed: Vec<&str> =
            include_str!("events.js").split(|c: char| !c.is_alphanumeric() && c != '_').collect();
        let omitted = ["snapshot", "gap", "seed", "census", "departed", "forgotten"];
        for name in Event::NAMES.iter().filter(|name| !omitted.contains(name)) {
            assert!(listed.contains(name), "{name}");
        }
    }
}
