//! Finds the backups of one cluster in a repository, which may have backups of several clusters.

use std::collections::BTreeSet;

use crate::history::{end_of_run, timestamp};
use crate::settings::Recovery;
use muster_api::{ApiError, RestoreApps, RestoreVolumes, did_you_mean};
use muster_model::{AppName, SETTINGS_SNAPSHOT, Snapshot, WallSeconds, definition_name};

/// Minimum number of digits that identify a snapshot.
const ID_DIGITS_MIN: usize = 4;

/// The backups of a cluster and of the clusters that it was restored from, until some time.
#[derive(Debug, Clone)]
pub struct Catalog {
    /// Id of the cluster.
    pub cluster: String,
    /// Oldest first.
    pub snapshots: Vec<Snapshot>,
}

/// Returns the snapshot whose id begins like this.
///
/// # Errors
///
/// Unless there is exactly one.
pub fn find<'s>(all: &'s [Snapshot], id: &str) -> Result<&'s Snapshot, ApiError> {
    let mut matching = all.iter().filter(|one| id.len() >= ID_DIGITS_MIN && one.id.starts_with(id));
    let error = match (matching.next(), matching.next()) {
        (Some(snapshot), None) => return Ok(snapshot),
        (Some(_), Some(_)) => format!("several backup ids begin with `{id}`"),
        (None, _) => format!("there is no backup `{id}`"),
    };
    Err(ApiError::user(error).hint("run `muster backup ls` to see all backups"))
}

/// Returns which option of a request rules out all backups of its app.
pub fn mismatch(all: &[Snapshot], request: &RestoreVolumes) -> Option<String> {
    let RestoreVolumes { app, host, at, until, .. } = request;
    let own = || all.iter().filter(|snapshot| snapshot.apps.contains(&AppName::new(app)));
    let oldest = own().map(|snapshot| snapshot.at).min()?;
    if let Some(host) = host.as_ref().filter(|host| own().all(|snapshot| snapshot.host != **host)) {
        return Some(format!("none was made on a host `{host}`"));
    }
    let at = at.as_ref()?;
    match (find(all, at), until) {
        (Ok(snapshot), _) => Some(format!("snapshot `{at}` is of `{}`", snapshot.volume)),
        (Err(_), Some(until)) => {
            (*until < oldest.0).then(|| format!("the oldest is from {}", timestamp(oldest)))
        }
        (Err(_), None) => Some(format!(
            "`{at}` is neither the id of a backup nor a time such as `2h` or `2026-12-22T19:48:30Z`"
        )),
    }
}

impl Catalog {
    /// Selects the backups for a request to the cluster `own`.
    ///
    /// # Errors
    ///
    /// If there are none, or the user has to choose a cluster.
    pub fn select(
        mut all: Vec<Snapshot>,
        request: &RestoreApps,
        own: &str,
        recovery: Option<&Recovery>,
    ) -> Result<Self, ApiError> {
        let named = match (request.at.as_deref().map(|id| find(&all, id)), request.until) {
            (Some(Err(error)), None) => return Err(error),
            (named, _) => named.and_then(Result::ok),
        };
        let until = named.map(|named| end_of_run(named, &all)).or(request.until.map(WallSeconds));
        let unfinished = recovery.filter(|it| request.apps.is_empty() && !it.pending.is_empty());
        let from = request.from.clone().or(named.map(|named| named.cluster.clone()));
        let from = from.or(unfinished.map(|recovery| recovery.predecessor.clone()));
        let cluster = choose_cluster(&all, &request.apps, from.as_deref(), own)?;
        let mut lineage = BTreeSet::from([cluster.clone()]);
        while let Some(next) = all.iter().find_map(|one| {
            one.predecessor
                .as_ref()
                .filter(|it| lineage.contains(&one.cluster) && !lineage.contains(*it))
        }) {
            lineage.insert(next.clone());
        }
        all.retain(|one| {
            lineage.contains(&one.cluster) && until.is_none_or(|until| one.at <= until)
        });
        let catalog = Self { cluster, snapshots: all };
        let has = |app: &AppName| catalog.definition(app).is_some();
        if catalog.apps_since(WallSeconds(0)).is_empty() || !request.apps.iter().all(has) {
            let time =
                until.map(|until| format!(" until {}", timestamp(until))).unwrap_or_default();
            return Err(ApiError::user(format!("there is no matching backup{time}"))
                .hint("run `muster backup ls` to see all backups"));
        }
        Ok(catalog)
    }

    fn newest(&self, name: &str) -> Option<&Snapshot> {
        self.snapshots.iter().rfind(|snapshot| snapshot.volume == name)
    }

    /// Returns the newest definition of an app.
    pub fn definition(&self, app: &AppName) -> Option<&Snapshot> {
        self.newest(&definition_name(app))
    }

    /// Returns the newest settings.
    pub fn settings(&self) -> Option<&Snapshot> {
        self.newest(SETTINGS_SNAPSHOT)
    }

    /// Returns the apps whose definition was saved after this time.
    pub fn apps_since(&self, time: WallSeconds) -> BTreeSet<AppName> {
        self.snapshots.iter().filter(|one| one.at > time).filter_map(Snapshot::defines).collect()
    }
}

fn choose_cluster(
    all: &[Snapshot],
    apps: &BTreeSet<AppName>,
    from: Option<&str>,
    own: &str,
) -> Result<String, ApiError> {
    let is_asked = |app: AppName| apps.is_empty() || apps.contains(&app);
    let definitions = || all.iter().filter(|snapshot| snapshot.defines().is_some_and(is_asked));
    let clusters: BTreeSet<&str> =
        definitions().map(|snapshot| snapshot.cluster.as_str()).collect();
    if clusters.is_empty() {
        return Err(undefined(all, apps));
    }
    let is_replaced =
        |cluster: &str| definitions().any(|one| one.predecessor.as_deref() == Some(cluster));
    let fits = |cluster: &&&str| match from {
        Some(from) => cluster.starts_with(from),
        None if !apps.is_empty() && clusters.contains(own) => **cluster == own,
        None => !is_replaced(cluster),
    };
    let fitting: Vec<&&str> = clusters.iter().filter(fits).collect();
    if let [cluster] = fitting[..] {
        return Ok((*cluster).to_owned());
    }
    let describe = |cluster: &&str| {
        let own = || definitions().filter(|snapshot| snapshot.cluster == *cluster);
        let apps: BTreeSet<String> =
            own().filter_map(|one| Some(one.defines()?.to_string())).collect();
        let last = timestamp(own().map(|snapshot| snapshot.at).max().unwrap_or_default());
        format!("`--from {cluster}` ({}; last backup {last})", Vec::from_iter(apps).join(", "))
    };
    let message = match from.filter(|_| fitting.is_empty()) {
        Some(from) => format!("the repository has no matching backup of cluster `{from}`"),
        None => "the repository has backups of several clusters".to_owned(),
    };
    let choices: Vec<String> = clusters.iter().map(describe).collect();
    Err(ApiError::user(message).hint(format!("choose one with {}", choices.join(" or "))))
}

/// Returns the error for a repository without the definitions of these apps.
fn undefined(all: &[Snapshot], apps: &BTreeSet<AppName>) -> ApiError {
    let has_data = all.iter().any(|one| apps.is_empty() || !one.apps.is_disjoint(apps));
    let known: Vec<AppName> = all.iter().filter_map(Snapshot::defines).collect();
    match apps.first() {
        _ if has_data => ApiError::user("these backups have data, but not the definitions of their apps")
            .hint("start each app with `muster up` or `muster cluster restore`, then run `muster restore APP`"),
        Some(app) => ApiError::user(format!("the repository has no backup of app `{app}`")).hint(did_you_mean(
            app.as_str(),
            known.iter().map(AppName::as_str),
            "run `muster backup ls` to see all backups",
        )),
        None => ApiError::user("the repository has no backups")
            .hint("check its address: `muster backup set` creates a repository if there is none"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::nightly;

    fn defined(app: &str, cluster: &str, day: u64, predecessor: Option<&str>) -> Snapshot {
        let (cluster, predecessor) = (cluster.to_owned(), predecessor.map(str::to_owned));
        Snapshot { cluster, predecessor, ..nightly(&format!("{app}/definition"), day, 1) }
    }

    fn select(all: &[Snapshot], request: &RestoreApps) -> Result<Catalog, String> {
        Catalog::select(all.to_vec(), request, "own", None).map_err(|error| error.message)
    }

    #[test]
    fn a_restored_cluster_stands_in_for_its_predecessor() {
        let all = [defined("blog", "a", 1, None), defined("shop", "b", 2, Some("a"))];
        let catalog = select(&all, &RestoreApps::default()).expect("only one cluster is current");
        assert_eq!((catalog.cluster.as_str(), catalog.snapshots.len()), ("b", 2));
    }

    #[test]
    fn unrelated_clusters_need_a_choice() {
        let all = [defined("shop", "a", 1, None), defined("shop", "own", 2, None)];
        assert!(
            select(&all, &RestoreApps::default()).is_err_and(|error| error.contains("several"))
        );
        let from = RestoreApps { from: Some("a".to_owned()), ..RestoreApps::default() };
        assert_eq!(select(&all, &from).map(|it| it.snapshots), Ok(vec![all[0].clone()]));
        let one = RestoreApps { apps: ["shop".into()].into(), ..RestoreApps::default() };
        assert_eq!(select(&all, &one).map(|it| it.cluster), Ok("own".to_owned()));
    }

    #[test]
    fn backups_without_definitions_are_not_taken_for_an_empty_cluster() {
        let error = select(&[nightly("db", 1, 5)], &RestoreApps::default())
            .expect_err("nothing is defined");
        assert!(error.contains("not the definitions"), "{error}");
    }
}
