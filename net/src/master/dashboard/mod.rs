//! The dashboard: the files of this folder, compiled into the program unchanged.

macro_rules! files {
    ($($kind:literal: $($name:literal)*;)*) => {
        &[
            ("/", "text/html; charset=utf-8", include_str!("index.html")),
            $($((concat!("/ui/", $name), $kind, include_str!($name)),)*)*
        ]
    };
}

/// The files of the dashboard: path, content type, text.
pub(super) const FILES: &[(&str, &str, &str)] = files! {
    "text/css; charset=utf-8": "style.css";
    "image/svg+xml": "icon.svg";
    "text/javascript; charset=utf-8": "main.js" "api.js" "dom.js" "table.js" "cluster.js" "executors.js" "jobs.js" "segments.js" "keys.js"
        "migration.js" "applied.js" "definition.js" "routes.js" "rights.js" "ranges.js" "users.js" "sources.js" "source-actions.js"
        "projects.js" "amounts.js" "configuration.js" "participants.js" "ticks.js" "channels.js" "query-nodes.js" "places.js"
        "findings.js" "output.js" "versions.js" "login.js" "executor-names.js" "load.js" "file-keys.js";
};
