//! Names from earlier releases, so that programs which use them still compile. muster itself uses none of them.

pub(crate) mod busy {
    #[doc(hidden)]
    #[deprecated = "renamed"]
    pub use crate::load::LoadAverage as Busy;
}

pub(crate) mod health {
    #[doc(hidden)]
    #[deprecated = "renamed"]
    pub use crate::health::{ProbeResult as Answer, ProbeTarget as Followed};
}

pub(crate) mod host {
    #[doc(hidden)]
    #[deprecated = "renamed"]
    pub use crate::KnownApp as Known;
}

pub(crate) mod operation {
    #[doc(hidden)]
    #[deprecated = "renamed"]
    pub use crate::operation::StandbyPromotion as Continue;
}

pub(crate) mod restart {
    #[doc(hidden)]
    #[deprecated = "renamed"]
    pub use crate::backoff::{STABLE_PERIOD as STEADY, backoff as pause, stable_period as watch};
}

pub(crate) mod room {
    #[doc(hidden)]
    #[deprecated = "renamed"]
    pub use crate::disk_pressure::DiskPressure as Room;
}
