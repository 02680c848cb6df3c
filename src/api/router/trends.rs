//! Resource usage over the last day.

use axum::extract::rejection::QueryRejection;
use axum::extract::{Path, Query, State};
use axum::response::Response;
use axum::routing::get;

use super::{Route, SharedState, json};
use crate::{Access, ApiError, TREND_SECONDS_MAX, TrendsQuery};
use muster_model::AppName;

type Period = Result<Query<TrendsQuery>, QueryRejection>;

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::new(Access::Look, "/v1/trends", get(of_hosts)),
        Route::new(Access::LookApp, "/v1/apps/{app}/trends", get(of_app)),
    ]
}

async fn of_hosts(State(shared): SharedState, period: Period) -> Result<Response, ApiError> {
    Ok(json(shared.backend.host_trends(seconds(period)?).await))
}

async fn of_app(
    State(shared): SharedState,
    Path(app): Path<String>,
    period: Period,
) -> Result<Response, ApiError> {
    Ok(json(shared.backend.app_trends(&AppName::new(app), seconds(period)?).await))
}

fn seconds(period: Period) -> Result<u32, ApiError> {
    let seconds = period.ok().map(|Query(query)| query.seconds);
    seconds.filter(|seconds| (1..=TREND_SECONDS_MAX).contains(seconds)).ok_or_else(|| {
        ApiError::user("invalid query parameter `seconds`")
            .hint(format!("use a whole number from 1 to {TREND_SECONDS_MAX}, which is one day"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn period_must_be_between_a_second_and_a_day() {
        let read = |query: &str| {
            let uri = format!("/v1/trends?{query}").parse().unwrap();
            seconds(Query::try_from_uri(&uri)).ok()
        };
        assert_eq!(read(""), Some(3600));
        assert_eq!(read("seconds=1"), Some(1));
        assert_eq!(read("seconds=86400"), Some(86_400));
        for invalid in ["0", "86401", "-1", "1h", "", "99999999999"] {
            assert_eq!(read(&format!("seconds={invalid}")), None, "{invalid}");
        }
    }
}
