//! Limits what one person can make an agent hold and compute at once, so that other clients do not have to wait. Each
//! listener counts separately.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

use crate::{Access, ApiError, Permissions, Principal, forbidden};
use muster_model::limits::BYTES_MAX;
use muster_model::{ProjectRole, Role};

/// Maximum size of a body that is not counted, and never waits. The number of requests bounds the total size of such
/// bodies.
pub(crate) const SMALL_BODY_MAX: usize = 64 << 10;
/// Maximum size of one person's bodies in flight: one app of the largest size.
pub(crate) const PERSON_BYTES_MAX: usize = BYTES_MAX as usize;
/// Maximum size of the bodies in flight of all operators, and separately of all other clients.
pub(crate) const TOTAL_BYTES_MAX: usize = 4 * PERSON_BYTES_MAX;
/// Maximum number of one person's expensive requests in progress. The agent plans four apps at once.
pub(crate) const EXPENSIVE_MAX: usize = 2;
/// Timeout for room for a body.
const ROOM_TIMEOUT: Duration = Duration::from_secs(60);
/// Routes that load or plan a whole app.
const EXPENSIVE_ROUTES: [&str; 8] = [
    "/v1/plan",
    "/v1/submit",
    "/v1/rehearse",
    "/v1/apps/{app}/preview",
    "/v1/apps/{app}/apply",
    "/v1/editor/convert",
    "/v1/git/confined/plan",
    "/v1/git/confined/set",
];

tokio::task_local! {
    static CURRENT: Arc<Ticket>;
}

/// A semaphore for each person who holds or awaits one of its permits.
#[derive(Debug)]
pub(crate) struct PerPerson {
    n_permits: usize,
    by_name: Mutex<BTreeMap<String, Weak<Semaphore>>>,
}

impl PerPerson {
    pub(crate) fn new(n_permits: usize) -> Self {
        Self { n_permits, by_name: Mutex::default() }
    }

    pub(crate) fn of(&self, name: &str) -> Arc<Semaphore> {
        let mut by_name = self.by_name.lock().unwrap_or_else(PoisonError::into_inner);
        by_name.get(name).and_then(Weak::upgrade).unwrap_or_else(|| {
            by_name.retain(|_, permits| permits.strong_count() > 0);
            let permits = Arc::new(Semaphore::new(self.n_permits));
            by_name.insert(name.to_owned(), Arc::downgrade(&permits));
            permits
        })
    }
}

/// The limits of one listener.
#[derive(Debug)]
pub(crate) struct Admission {
    expensive: PerPerson,
    bytes: PerPerson,
    bytes_of_operators: Arc<Semaphore>,
    bytes_of_others: Arc<Semaphore>,
}

impl Admission {
    pub(crate) fn new() -> Self {
        Self {
            expensive: PerPerson::new(EXPENSIVE_MAX),
            bytes: PerPerson::new(PERSON_BYTES_MAX),
            bytes_of_operators: Arc::new(Semaphore::new(TOTAL_BYTES_MAX)),
            bytes_of_others: Arc::new(Semaphore::new(TOTAL_BYTES_MAX)),
        }
    }

    /// Admits a request that has passed the access check. An expensive request waits for the same person's other
    /// expensive requests.
    pub(crate) async fn admit(
        &self,
        (principal, me): (&Principal, &Permissions),
        (path, access): (&str, Access),
    ) -> Ticket {
        let total = match me.role {
            Role::Operator => &self.bytes_of_operators,
            Role::Viewer | Role::Member => &self.bytes_of_others,
        };
        let (mut budgets, mut permits) = (vec![Arc::clone(total)], Vec::new());
        // The socket has many users, such as the checkouts of all Git sources.
        if *principal != Principal::Local {
            budgets.insert(0, self.bytes.of(&me.name));
            if EXPENSIVE_ROUTES.contains(&path) {
                permits.extend(self.expensive.of(&me.name).acquire_owned().await.ok());
            }
        }
        let refusal = match access == Access::ChangeNamed {
            true => me.require_deployer().err(),
            false => require_project(me).err(),
        };
        Ticket { budgets, refusal, permits: Mutex::new(permits) }
    }
}

/// What a request has been admitted with. Its share of the limits is free again when this is dropped.
#[derive(Debug)]
pub struct Ticket {
    /// The semaphores for the bytes of the request's body, the person's own first.
    budgets: Vec<Arc<Semaphore>>,
    /// Why the client has no use for a large body.
    refusal: Option<ApiError>,
    permits: Mutex<Vec<OwnedSemaphorePermit>>,
}

impl Ticket {
    /// Returns the ticket of the request that this task handles. Work on another thread has to hold the ticket, because
    /// such work continues when the client disconnects.
    pub fn current() -> Option<Arc<Self>> {
        CURRENT.try_with(Arc::clone).ok()
    }

    /// Runs the handler of the request.
    pub(crate) async fn scope<T>(self, handler: impl Future<Output = T>) -> T {
        CURRENT.scope(Arc::new(self), handler).await
    }

    /// Waits for room for a body. Reserves all of it at once, so that no two bodies wait for each other.
    pub(crate) async fn reserve(&self, n_bytes: usize) -> Result<(), ApiError> {
        if n_bytes <= SMALL_BODY_MAX {
            return Ok(());
        }
        if let Some(refusal) = &self.refusal {
            return Err(refusal.clone());
        }
        // Only the backup of a cluster is larger, and only the socket accepts it.
        let n_bytes = n_bytes.min(PERSON_BYTES_MAX) as u32;
        for budget in &self.budgets {
            let permit = timeout(ROOM_TIMEOUT, Arc::clone(budget).acquire_many_owned(n_bytes));
            let permit = permit.await.ok().and_then(Result::ok).ok_or_else(|| {
                ApiError::cluster("too many large requests are in progress")
                    .hint("try again when they have completed")
            })?;
            self.permits.lock().unwrap_or_else(PoisonError::into_inner).push(permit);
        }
        Ok(())
    }
}

/// Checks that the client can see some app.
pub(crate) fn require_project(me: &Permissions) -> Result<(), ApiError> {
    if !me.is_member() || !me.projects.is_empty() {
        return Ok(());
    }
    let (name, role) = (&me.name, ProjectRole::Deployer);
    Err(forbidden(format!("permission denied: `{name}` has no role in any app")).hint(format!(
        "ask an operator or an admin of the app to run `muster access grant APP {name} {role}`"
    )))
}
