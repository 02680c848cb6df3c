//! Keys of the top level.

use super::service::{JOB, SERVICE};
use super::shape::{Expand, Merge, Object, Shape, key, key_with_rule, object};
use super::values::{LITERAL_INT, OPTIONS, PAIRS, STRING_OR_LIST, STRINGS};

/// A whole file.
pub(crate) static PROJECT: Shape = Shape::Object(&FILE);

static FILE: Object = object(
    "Compose file",
    &[&[
        key("configs", Shape::Named(&Shape::Short(Expand::External, &Shape::Object(&CONFIG)))),
        key(
            "include",
            Shape::Nullable(&Shape::List(&Shape::Short(
                Expand::TextToPath,
                &Shape::Object(&INCLUDE),
            ))),
        ),
        key("jobs", Shape::Named(&Shape::Object(&JOB))),
        key("models", Shape::Named(&Shape::Object(&MODEL))),
        key("name", Shape::Text),
        key(
            "networks",
            Shape::Named(&Shape::Short(
                Expand::External,
                &Shape::Nullable(&Shape::Object(&NETWORK)),
            )),
        ),
        key("secrets", Shape::Named(&Shape::Short(Expand::External, &Shape::Object(&SECRET)))),
        key("services", Shape::Named(&Shape::Object(&SERVICE))),
        key("version", Shape::Text),
        key(
            "volumes",
            Shape::Named(&Shape::Short(
                Expand::External,
                &Shape::Nullable(&Shape::Object(&VOLUME)),
            )),
        ),
    ]],
);

static INCLUDE: Object = Object {
    name: "include",
    parts: &[&[
        key("env_file", STRING_OR_LIST),
        key("path", STRING_OR_LIST),
        key("project_directory", Shape::Text),
    ]],
    required: &["path"],
    extensible: false,
};

static NETWORK: Object = object(
    "network",
    &[&[
        key("attachable", Shape::Bool),
        key("driver", Shape::Text),
        key("driver_opts", OPTIONS),
        key("enable_ipv4", Shape::Bool),
        key("enable_ipv6", Shape::Bool),
        key("external", Shape::Bool),
        key("internal", Shape::Bool),
        key("ipam", Shape::Object(&IPAM)),
        key("labels", PAIRS),
        key("name", Shape::Text),
    ]],
);

static IPAM: Object = object(
    "ipam",
    &[&[
        key_with_rule("config", Shape::List(&Shape::Object(&POOL)), Merge::Pools),
        key("driver", Shape::Text),
        key("options", OPTIONS),
    ]],
);

static POOL: Object = object(
    "pool",
    &[&[
        key("aux_addresses", OPTIONS),
        key("gateway", Shape::Text),
        key("ip_range", Shape::Text),
        key("subnet", Shape::Text),
    ]],
);

static VOLUME: Object = object(
    "volume",
    &[&[
        key("driver", Shape::Text),
        key("driver_opts", OPTIONS),
        key("external", Shape::Bool),
        key("labels", PAIRS),
        key("name", Shape::Text),
    ]],
);

static SECRET: Object = object(
    "secret",
    &[&[
        key("driver", Shape::Text),
        key("driver_opts", OPTIONS),
        key("environment", Shape::Text),
        key("external", Shape::Bool),
        key("file", Shape::Text),
        key("labels", PAIRS),
        key("name", Shape::Text),
        key("template_driver", Shape::Text),
    ]],
);

static CONFIG: Object = object(
    "config",
    &[&[
        key("content", Shape::Text),
        key("environment", Shape::Text),
        key("external", Shape::Bool),
        key("file", Shape::Text),
        key("labels", PAIRS),
        key("name", Shape::Text),
        key("template_driver", Shape::Text),
    ]],
);

static MODEL: Object = Object {
    name: "model",
    parts: &[&[
        key("context_size", LITERAL_INT),
        key("model", Shape::Text),
        key("name", Shape::Text),
        key("runtime_flags", STRINGS),
    ]],
    required: &["model"],
    extensible: true,
};
