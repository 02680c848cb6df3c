//! The files of the page, built into the program. The browser tests check that the list is complete.

macro_rules! files {
    ($($name:literal,)*) => {
        &[$(($name, include_bytes!(concat!("page/", $name)))),*]
    };
}

/// Name and content of each file. Names are relative to `page/`.
pub(super) const FILES: &[(&str, &[u8])] = files![
    "index.html",
    "layout.css",
    "lib/api.js",
    "lib/cluster.js",
    "lib/format.js",
    "lib/health.js",
    "lib/lines.js",
    "lib/poll.js",
    "lib/route.js",
    "lib/shell.js",
    "lib/stream.js",
    "lib/ui.js",
    "main.js",
    "parts.css",
    "parts/basics.js",
    "parts/feed.js",
    "parts/frame.js",
    "parts/graphs.js",
    "parts/plan.js",
    "parts/replicas.js",
    "parts/updates.js",
    "parts/whatif.js",
    "vendor/htm.js",
    "vendor/preact-hooks.js",
    "vendor/preact.js",
    "vendor/xterm-fit.js",
    "vendor/xterm.css",
    "vendor/xterm.js",
    "views/app.js",
    "views/apps.js",
    "views/editor.js",
    "views/events.js",
    "views/history.js",
    "views/host.js",
    "views/hosts.js",
    "views/index.js",
    "views/logs.js",
    "views/overview.js",
    "views/project.js",
    "views/services.js",
    "views/shell.js",
    "views/sites.js",
    "views/storage.js",
];
