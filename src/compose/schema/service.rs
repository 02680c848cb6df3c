//! Keys of services, jobs, `pre_start` steps and builds.

use super::container::CONTAINER;
use super::parts::{
    DEPENDS_ON, DEPLOY, DEVELOP, EXTENDS, FILE_REFERENCES, HEALTHCHECK, HOOK, LITERAL_ULIMIT_RANGE,
    PORT, PROVIDER,
};
use super::shape::{Expand, Key, Merge, Object, Shape, key, key_with_rule, object};
use super::values::{
    BY_KEY, BYTES, EXTRA_HOSTS, LITERAL_INT, PAIRS, STRING_OR_SET, STRING_SET, STRINGS, VARIABLES,
};
use crate::load::unique::UniqueBy;

/// A service.
pub(crate) static SERVICE: Object = object("service", &[CONTAINER, WORKLOAD, SERVICE_ONLY]);

/// A job.
pub(super) static JOB: Object = Object {
    name: "job",
    parts: &[CONTAINER, WORKLOAD, JOB_ONLY],
    required: &["triggers"],
    extensible: true,
};

/// A container that runs before a service starts.
pub(crate) static PRE_START: Object =
    object("pre_start", &[CONTAINER, &[key("per_replica", Shape::Bool)]]);

/// Keys that services and jobs share, but steps do not have.
static WORKLOAD: &[Key] = &[
    key("build", Shape::Short(Expand::Build, &Shape::Object(&BUILD))),
    key(
        "depends_on",
        Shape::Short(Expand::ListToObjects, &Shape::Named(&Shape::Object(&DEPENDS_ON))),
    ),
    key_with_rule("expose", Shape::List(&Shape::TextOrNumber), Merge::Unique(UniqueBy::Whole)),
    key("healthcheck", Shape::Object(&HEALTHCHECK)),
    key_with_rule(
        "ports",
        Shape::Short(Expand::Ports, &Shape::List(&Shape::Object(&PORT))),
        Merge::Unique(UniqueBy::Port),
    ),
    key("stdin_open", Shape::Bool),
    key("tty", Shape::Bool),
];

static SERVICE_ONLY: &[Key] = &[
    key("attach", Shape::Bool),
    key("container_name", Shape::Text),
    key("deploy", Shape::Nullable(&Shape::Object(&DEPLOY))),
    key("develop", Shape::Nullable(&Shape::Object(&DEVELOP))),
    key("extends", Shape::Short(Expand::TextToService, &Shape::Object(&EXTENDS))),
    key("external_links", STRING_SET),
    key_with_rule("links", STRINGS, BY_KEY),
    key("post_start", Shape::List(&Shape::Object(&HOOK))),
    key("pre_start", Shape::List(&Shape::Object(&PRE_START))),
    key("pre_stop", Shape::List(&Shape::Object(&HOOK))),
    key_with_rule("profiles", STRINGS, BY_KEY),
    key("provider", Shape::Object(&PROVIDER)),
    key("restart", Shape::Text),
    key("scale", Shape::Int { min: 0, max: u32::MAX as i64 }),
];

static JOB_ONLY: &[Key] =
    &[key_with_rule("profiles", STRINGS, BY_KEY), key("triggers", Shape::Object(&TRIGGERS))];

static TRIGGERS: Object = object(
    "triggers",
    &[&[
        key("manual", Shape::Bool),
        key("schedule", Shape::List(&Shape::Short(Expand::TextToCron, &Shape::Object(&SCHEDULE)))),
    ]],
);

static SCHEDULE: Object = Object {
    name: "schedule",
    parts: &[&[
        key("concurrency", Shape::Choice(&["forbid", "queue"])),
        key("cron", Shape::Text),
        key("missed_fires", Shape::Choice(&["one", "skip"])),
        key("timezone", Shape::Text),
    ]],
    required: &["cron"],
    extensible: true,
};

static BUILD: Object = object("build", &[BUILD_KEYS]);

static BUILD_KEYS: &[Key] = &[
    key("additional_contexts", PAIRS),
    key("args", VARIABLES),
    key("cache_from", STRINGS),
    key("cache_to", STRINGS),
    key("context", Shape::Text),
    key("dockerfile", Shape::Text),
    key("dockerfile_inline", Shape::Text),
    key("entitlements", STRINGS),
    key_with_rule("extra_hosts", EXTRA_HOSTS, Merge::Unique(UniqueBy::Whole)),
    key("isolation", Shape::Text),
    key("labels", PAIRS),
    key("network", Shape::Text),
    key("no_cache", Shape::Bool),
    key("no_cache_filter", STRING_OR_SET),
    key("platforms", STRINGS),
    key("privileged", Shape::Bool),
    key("provenance", Shape::Scalar),
    key("pull", Shape::Bool),
    key("sbom", Shape::Scalar),
    key("secrets", FILE_REFERENCES),
    key("shm_size", BYTES),
    key_with_rule("ssh", Shape::Short(Expand::Ssh, &STRINGS), Merge::Unique(UniqueBy::Key)),
    key_with_rule("tags", STRINGS, BY_KEY),
    key("target", Shape::Text),
    key("ulimits", LITERAL_ULIMITS),
];

/// Unlike the limits of a container, these cannot be texts.
const LITERAL_ULIMITS: Shape =
    Shape::Map(&Shape::Either(&LITERAL_INT, &Shape::Object(&LITERAL_ULIMIT_RANGE)));
