//! Rows of `build`.

use super::{built, cell, ignored, nested};
use crate::verdict::{AppliedBy, Row, Verdict};

const ATTESTATIONS: &str = "attestations only apply to images in a registry";

pub(super) const ROWS: &[Row] = &[
    nested("services.*.build"),
    built("services.*.build.context"),
    built("services.*.build.dockerfile"),
    built("services.*.build.dockerfile_inline"),
    built("services.*.build.args"),
    built("services.*.build.labels"),
    built("services.*.build.no_cache"),
    built("services.*.build.pull"),
    built("services.*.build.target"),
    built("services.*.build.additional_contexts"),
    built("services.*.build.secrets"),
    built("services.*.build.ssh"),
    built("services.*.build.entitlements"),
    built("services.*.build.privileged"),
    built("services.*.build.cache_from"),
    built("services.*.build.cache_to"),
    built("services.*.build.no_cache_filter"),
    built("services.*.build.extra_hosts"),
    ignored("services.*.build.isolation", "it is for Windows containers", ""),
    built("services.*.build.network"),
    built("services.*.build.platforms"),
    ignored("services.*.build.provenance", ATTESTATIONS, ""),
    ignored("services.*.build.sbom", ATTESTATIONS, ""),
    built("services.*.build.shm_size"),
    cell(
        "services.*.build.tags",
        Verdict::Approximated,
        AppliedBy::Build,
        "only the host that builds the image has these names",
        "",
    ),
    built("services.*.build.ulimits"),
];
