//! Names from earlier releases, so that programs which use them still compile. muster itself uses none of them.
//!
//! Each module is re-exported by the module that it is named after. Enums are re-exported instead of aliased, because
//! variants cannot be imported through a type alias.

#![allow(deprecated, reason = "old names refer to each other")]

use std::collections::BTreeMap;

use crate::core::Core;
use crate::view::ClusterView;
use muster_model::{AppName, HostId, Scaling, ServiceName, Sizing};

impl crate::volumes::protection::Blocker {
    #[doc(hidden)]
    #[deprecated = "use `remedy`"]
    pub fn hint(&self, _: &muster_model::Protection) -> String {
        self.remedy()
    }
}

pub(crate) mod logic_core {
    #[doc(hidden)]
    #[deprecated = "renamed"]
    pub use crate::core::StandbyEvent as StandbyNews;

    #[doc(hidden)]
    #[deprecated = "use `model::normal_reference`"]
    pub fn normal_reference(reference: &str) -> String {
        muster_model::normal_reference(reference)
    }
}

pub(crate) mod logic {
    #[doc(hidden)]
    #[deprecated = "moved"]
    pub use crate::{
        autoscale::{hosts as host_autoscaler, recommender, usage, vertical},
        host::{
            adoption, backoff as restart, disk_pressure as room, health, image_cleanup as cleanup,
            load as busy, operation,
        },
        ingress::{certificates, sites},
        membership::{coordinator, location},
        network::{endpoints, names},
        placement::{drain, locate, quota, schedule},
        plan::targets,
        state::{backup, chunks, parts, quarantine, unwritten},
        volumes::{backups as volume_backup, standby},
    };

    #[doc(hidden)]
    #[deprecated = "renamed"]
    pub use crate::MemberUpdate as MemberNews;

    #[doc(hidden)]
    #[deprecated = "use `logic::autoscale::hosts`"]
    pub mod fleet {
        pub use crate::autoscale::hosts::{Ask, Follow, Keeper, Outcome, Reply, Verb, decider};
    }

    #[doc(hidden)]
    #[deprecated = "use `logic::plan::gang`"]
    pub mod gang {
        pub use crate::plan::gang::{environment, gang_of};
    }

    #[doc(hidden)]
    #[deprecated = "use `logic::membership::coordinator`"]
    pub mod home {
        pub use crate::membership::coordinator::{coordinator as home, weight};
    }

    #[doc(hidden)]
    #[deprecated = "use `logic::autoscale::recommender`"]
    pub mod peak {
        pub use crate::autoscale::recommender::{Observed, recommended};
    }

    #[doc(hidden)]
    #[deprecated = "use `logic::plan::runs`"]
    pub mod runs {
        pub use crate::plan::runs::{HISTORY, OPEN_MAX, run_name};
    }
}

impl Core {
    #[doc(hidden)]
    #[deprecated = "use `coordinator`"]
    pub fn home(&self, app: &AppName) -> &HostId {
        self.coordinator(app)
    }
}

impl<'a> ClusterView<'a> {
    #[doc(hidden)]
    #[deprecated = "`Core` sets these when it plans an app"]
    #[must_use]
    pub fn with_scalings(
        mut self,
        scalings: &'a BTreeMap<ServiceName, Scaling>,
        sizes: &'a BTreeMap<ServiceName, Sizing>,
    ) -> Self {
        (self.scalings, self.sizes) = (Some(scalings), Some(sizes));
        self
    }
}

pub(crate) mod autoscale {
    #[doc(hidden)]
    #[deprecated = "renamed"]
    pub use crate::autoscale::{describe_reading as words, describe_target as target_words};
}

pub(crate) mod backup {
    #[doc(hidden)]
    #[deprecated = "renamed"]
    pub use crate::state::backup::{BootstrapState as Founding, ExcludedData as Left};
}

pub(crate) mod drain {
    #[doc(hidden)]
    #[deprecated = "renamed"]
    pub use crate::placement::drain::{DrainOutcome as Fate, drain_outcomes as leavers};
}

pub(crate) mod host_autoscaler {
    #[doc(hidden)]
    #[deprecated = "renamed"]
    pub use crate::autoscale::hosts::{
        FleetAction as Follow, HostAutoscaler as Keeper, ProviderRequest as Ask,
    };
}

pub(crate) mod locate {
    #[doc(hidden)]
    #[deprecated = "renamed"]
    pub use crate::placement::locate::{LocateError as Unplaced, LocateInput as Question};
}

pub(crate) mod standby {
    #[doc(hidden)]
    #[deprecated = "renamed"]
    pub use crate::volumes::standby::TAKEOVER_DELAY as TAKE_OVER;
}

pub(crate) mod usage {
    #[doc(hidden)]
    #[deprecated = "renamed"]
    pub use crate::autoscale::usage::{
        AddressKind as Way, AddressOwners as Whose, ServiceEntrypoint as Door,
    };
}

pub(crate) mod view {
    #[doc(hidden)]
    #[deprecated = "no longer used"]
    pub type Promotion = (muster_model::HostId, muster_model::Moment);
}

pub(crate) mod volume_backup_restore {
    #[doc(hidden)]
    #[deprecated = "renamed"]
    pub use crate::volumes::backups::restore::{
        RestoreError as NoRestore, SnapshotSelector as Wish,
    };
}

pub(crate) mod volume_backup_together {
    #[doc(hidden)]
    #[deprecated = "renamed"]
    pub use crate::volumes::backups::together::Barriers as Meetings;
}

pub(crate) mod shares {
    #[doc(hidden)]
    #[deprecated = "renamed"]
    pub use crate::volumes::shares::other_writer as holder;
}

pub(crate) mod uses {
    #[doc(hidden)]
    #[deprecated = "renamed"]
    pub use crate::volumes::uses::host_of_data as holder;
}
