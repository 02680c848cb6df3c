//! Rows of the top level: the project, networks, volumes, configs, secrets, models.

use super::{done, ignored, informational, loaded, nested, refused};
use crate::verdict::Row;

const STATIC_ADDRESSES: &str =
    "containers get addresses from the cluster's pool; only `ipv4_address` counts";
const USE_SERVICE_NAME: &str = "reach services by their names";
const EXTERNAL_ONLY: &str = "only those with `external: true` have a name in the cluster";
const NO_LABELS: &str =
    "only those created with `muster secret create` or `muster configs create` have labels";
const CONTENT_REMEDY: &str =
    "give the content with `file` or `environment`, or store it with `muster secret create`";

pub(super) const ROWS: &[Row] = &[
    informational("version", "obsolete, also in Compose"),
    done("name"),
    loaded("include"),
    nested("services"),
    // Networks.
    nested("networks"),
    done("networks.*.name"),
    informational(
        "networks.*.driver",
        "`macvlan` and `ipvlan` connect to the LAN; any other is a cluster network",
    ),
    ignored("networks.*.driver_opts", "only `macvlan` and `ipvlan` networks have options", ""),
    ignored("networks.*.ipam", STATIC_ADDRESSES, USE_SERVICE_NAME),
    done("networks.*.external"),
    done("networks.*.internal"),
    ignored("networks.*.attachable", "only replicas join networks", ""),
    done("networks.*.labels"),
    informational("networks.*.enable_ipv4", "all networks have IPv4 addresses"),
    done("networks.*.enable_ipv6"),
    // Volumes.
    nested("volumes"),
    done("volumes.*.name"),
    done("volumes.*.driver"),
    done("volumes.*.driver_opts"),
    done("volumes.*.external"),
    done("volumes.*.labels"),
    // Configs.
    nested("configs"),
    ignored("configs.*.name", EXTERNAL_ONLY, ""),
    done("configs.*.content"),
    done("configs.*.environment"),
    done("configs.*.file"),
    done("configs.*.external"),
    ignored("configs.*.labels", NO_LABELS, ""),
    refused(
        "configs.*.template_driver",
        "templates are not supported",
        "write the result into the file",
    ),
    // Secrets.
    nested("secrets"),
    ignored("secrets.*.name", EXTERNAL_ONLY, ""),
    done("secrets.*.environment"),
    done("secrets.*.file"),
    done("secrets.*.external"),
    ignored("secrets.*.labels", NO_LABELS, ""),
    refused("secrets.*.driver", "secret drivers are Swarm plugins", CONTENT_REMEDY),
    ignored("secrets.*.driver_opts", "they belong to `driver`", ""),
    refused(
        "secrets.*.template_driver",
        "templates are not supported",
        "write the result into the file",
    ),
    // Others.
    ignored("models", "models are not served", "run the model server as a service"),
    // Jobs also have the keys of services.
    nested("jobs"),
    nested("jobs.*.triggers"),
    done("jobs.*.triggers.manual"),
    nested("jobs.*.triggers.schedule"),
    done("jobs.*.triggers.schedule.cron"),
    done("jobs.*.triggers.schedule.timezone"),
    done("jobs.*.triggers.schedule.concurrency"),
    done("jobs.*.triggers.schedule.missed_fires"),
];
