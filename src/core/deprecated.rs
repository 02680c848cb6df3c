//! Names from earlier releases, so that programs which use them still compile. muster itself uses none of them.
//!
//! Each module is re-exported by the module that it is named after. Enums are re-exported instead of aliased, because
//! variants cannot be imported through a type alias.

#![allow(deprecated, reason = "old names refer to each other")]

use std::collections::BTreeMap;

use crate::logic::core::Core;
use crate::logic::state::State;
use crate::logic::view::ClusterView;
use crate::model::{AppName, HostId, Record, Scaling, ServiceName, Sizing};

pub(crate) mod model {
    #[doc(hidden)]
    #[deprecated = "renamed"]
    pub use crate::model::{
        DataOrigin as Begins, InvalidPieceKey as NoPieceKey, ManualReplicas as AskedReplicas,
        MoveBackoff as Setback, PreStopHooks as Farewell, ProbeAction as Ask, RunAction as RunWish,
        SkipReason as WhyLeftOut, SkippedRun as LeftOut,
    };

    #[doc(hidden)]
    #[deprecated = "use `Record`"]
    pub type Row = crate::model::Record;

    #[doc(hidden)]
    #[deprecated = "use `RecordBody`"]
    pub type RowBody = crate::model::RecordBody;

    #[doc(hidden)]
    #[deprecated = "use `RecordKey`"]
    pub use crate::model::RecordKey as RowKey;
}

pub(crate) mod addresses {
    use std::collections::BTreeSet;

    use ipnet::Ipv4Net;

    use crate::model::HostId;

    #[doc(hidden)]
    #[deprecated = "use `nth_subnet`"]
    pub fn nth_slice(pool: Ipv4Net, index: u32) -> Option<Ipv4Net> {
        crate::logic::addresses::nth_subnet(pool, index)
    }

    #[doc(hidden)]
    #[deprecated = "use `subnet_for`"]
    pub fn slice_for(pool: Ipv4Net, host: &HostId, used: &BTreeSet<Ipv4Net>) -> Option<Ipv4Net> {
        crate::logic::addresses::subnet_for(pool, host, used)
    }
}

pub(crate) mod logic_core {
    #[doc(hidden)]
    #[deprecated = "renamed"]
    pub use crate::logic::core::StandbyEvent as StandbyNews;

    #[doc(hidden)]
    #[deprecated = "use `model::normal_reference`"]
    pub fn normal_reference(reference: &str) -> String {
        crate::model::normal_reference(reference)
    }
}

pub(crate) mod logic {
    #[doc(hidden)]
    #[deprecated = "renamed"]
    pub use crate::logic::MemberUpdate as MemberNews;

    #[doc(hidden)]
    #[deprecated = "use `logic::host_autoscaler`"]
    pub mod fleet {
        pub use crate::logic::host_autoscaler::{
            Ask, Follow, Keeper, Outcome, Reply, Verb, decider,
        };
    }

    #[doc(hidden)]
    #[deprecated = "use `logic::plan::gang`"]
    pub mod gang {
        pub use crate::logic::plan::gang::{environment, gang_of};
    }

    #[doc(hidden)]
    #[deprecated = "use `logic::coordinator`"]
    pub mod home {
        pub use crate::logic::coordinator::{coordinator as home, weight};
    }

    #[doc(hidden)]
    #[deprecated = "use `logic::recommender`"]
    pub mod peak {
        pub use crate::logic::recommender::{Observed, recommended};
    }

    #[doc(hidden)]
    #[deprecated = "use `logic::plan::runs`"]
    pub mod runs {
        pub use crate::logic::plan::runs::{HISTORY, OPEN_MAX, run_name};
    }
}

impl Core {
    #[doc(hidden)]
    #[deprecated = "use `coordinator`"]
    pub fn home(&self, app: &AppName) -> &HostId {
        self.coordinator(app)
    }
}

impl State {
    #[doc(hidden)]
    #[deprecated = "use `records`"]
    pub fn rows(&self) -> impl Iterator<Item = &Record> {
        self.records()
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
    pub use crate::logic::autoscale::{describe_reading as words, describe_target as target_words};
}

pub(crate) mod backup {
    #[doc(hidden)]
    #[deprecated = "renamed"]
    pub use crate::logic::backup::{BootstrapState as Founding, ExcludedData as Left};
}

pub(crate) mod busy {
    #[doc(hidden)]
    #[deprecated = "renamed"]
    pub use crate::logic::busy::LoadAverage as Busy;
}

pub(crate) mod chunks {
    #[doc(hidden)]
    #[deprecated = "renamed"]
    pub use crate::logic::chunks::{ChunkCache as Cutter, ChunkedRevision as Cut};
}

pub(crate) mod cron {
    #[doc(hidden)]
    #[deprecated = "renamed"]
    pub use crate::logic::cron::MISFIRE_THRESHOLD as LATE;
}

pub(crate) mod drain {
    #[doc(hidden)]
    #[deprecated = "renamed"]
    pub use crate::logic::drain::{DrainOutcome as Fate, drain_outcomes as leavers};
}

pub(crate) mod health {
    #[doc(hidden)]
    #[deprecated = "renamed"]
    pub use crate::logic::health::{ProbeResult as Answer, ProbeTarget as Followed};
}

pub(crate) mod host {
    #[doc(hidden)]
    #[deprecated = "renamed"]
    pub use crate::logic::host::KnownApp as Known;
}

pub(crate) mod host_autoscaler {
    #[doc(hidden)]
    #[deprecated = "renamed"]
    pub use crate::logic::host_autoscaler::{
        FleetAction as Follow, HostAutoscaler as Keeper, ProviderRequest as Ask,
    };
}

pub(crate) mod locate {
    #[doc(hidden)]
    #[deprecated = "renamed"]
    pub use crate::logic::locate::{LocateError as Unplaced, LocateInput as Question};
}

pub(crate) mod operation {
    #[doc(hidden)]
    #[deprecated = "renamed"]
    pub use crate::logic::operation::StandbyPromotion as Continue;
}

pub(crate) mod restart {
    #[doc(hidden)]
    #[deprecated = "renamed"]
    pub use crate::logic::restart::{
        STABLE_PERIOD as STEADY, backoff as pause, stable_period as watch,
    };
}

pub(crate) mod room {
    #[doc(hidden)]
    #[deprecated = "renamed"]
    pub use crate::logic::room::DiskPressure as Room;
}

pub(crate) mod standby {
    #[doc(hidden)]
    #[deprecated = "renamed"]
    pub use crate::logic::standby::TAKEOVER_DELAY as TAKE_OVER;
}

pub(crate) mod usage {
    #[doc(hidden)]
    #[deprecated = "renamed"]
    pub use crate::logic::usage::{
        AddressKind as Way, AddressOwners as Whose, ServiceEntrypoint as Door,
    };
}

pub(crate) mod volume_backup_restore {
    #[doc(hidden)]
    #[deprecated = "renamed"]
    pub use crate::logic::volume_backup::restore::{
        RestoreError as NoRestore, SnapshotSelector as Wish,
    };
}

pub(crate) mod volume_backup_together {
    #[doc(hidden)]
    #[deprecated = "renamed"]
    pub use crate::logic::volume_backup::together::Barriers as Meetings;
}
