//! Names from earlier releases, so that programs which use them still compile. muster itself uses none of them.

pub(crate) mod model {
    #[doc(hidden)]
    #[deprecated = "renamed"]
    pub use crate::{
        DataOrigin as Begins, DeviceAccess as Handover, DrainRules as HandoverRules,
        InvalidPieceKey as NoPieceKey, ManualReplicas as AskedReplicas, MoveBackoff as Setback,
        PreStopHooks as Farewell, ProbeAction as Ask, RunAction as RunWish,
        SERVE_COMMAND as HANDOVER_COMMAND, SkipReason as WhyLeftOut, SkippedRun as LeftOut,
    };

    #[doc(hidden)]
    #[deprecated = "use `Record`"]
    pub type Row = crate::Record;

    #[doc(hidden)]
    #[deprecated = "use `RecordBody`"]
    pub type RowBody = crate::RecordBody;

    #[doc(hidden)]
    #[deprecated = "use `RecordKey`"]
    pub use crate::RecordKey as RowKey;
}

pub(crate) mod addresses {
    use std::collections::BTreeSet;

    use ipnet::Ipv4Net;

    use crate::HostId;

    #[doc(hidden)]
    #[deprecated = "use `nth_subnet`"]
    pub fn nth_slice(pool: Ipv4Net, index: u32) -> Option<Ipv4Net> {
        crate::addresses::nth_subnet(pool, index)
    }

    #[doc(hidden)]
    #[deprecated = "use `subnet_for`"]
    pub fn slice_for(pool: Ipv4Net, host: &HostId, used: &BTreeSet<Ipv4Net>) -> Option<Ipv4Net> {
        crate::addresses::subnet_for(pool, host, used)
    }
}

pub(crate) mod cron {
    #[doc(hidden)]
    #[deprecated = "renamed"]
    pub use crate::cron::MISFIRE_THRESHOLD as LATE;
}

impl crate::SealedRevision {
    #[doc(hidden)]
    #[deprecated = "use `main_of`"]
    pub fn leader<'a>(&'a self, service: &'a crate::ServiceName) -> &'a crate::ServiceName {
        self.main_of(service)
    }
}
