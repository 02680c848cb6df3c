//! Checks a change of the stored middlewares, and returns what to write. Pure.

use serde_json::{Value, json};

use muster_api::{ApiError, ErrorKind, MiddlewareChange};
use muster_logic::ingress::middlewares::{Resolver, default_middleware, older_hosts};
use muster_logic::state::State;
use muster_logic::view::ClusterView;
use muster_model::{AppName, DefaultMiddleware, Middleware, StoredName};

/// What a [`MiddlewareChange`] does.
#[derive(Debug, Default)]
pub struct Writes {
    /// The objects to store, or to remove.
    pub objects: Vec<(StoredName, Option<Value>)>,
    /// The middlewares concerned.
    pub names: Vec<String>,
    /// Settings without effect.
    pub warnings: Vec<String>,
}

/// Checks a change as a whole.
///
/// # Errors
///
/// If it is invalid, or the default would not protect all sites.
pub fn writes(view: &ClusterView<'_>, change: &MiddlewareChange) -> Result<Writes, ApiError> {
    let (name, object) = match change {
        MiddlewareChange::Add(text) => return additions(text),
        MiddlewareChange::Remove(name) => {
            let key = Middleware::stored_name(name);
            if view.state.stored_info(&key).is_none() {
                let error = ApiError::user(format!("the cluster has no middleware `{name}`"));
                return Err(ApiError { kind: ErrorKind::NotFound, ..error }
                    .hint("list them with `muster ingress middleware ls`"));
            }
            if default_middleware(view.state).is_some_and(|it| it.name.as_ref() == Some(name)) {
                return Err(ApiError::user(format!(
                    "the middleware `{name}` is the default for all sites"
                ))
                .hint("run `muster ingress middleware default --off` first"));
            }
            (Some(name), (key, None))
        }
        MiddlewareChange::Default(default) => {
            check_default(view, default)?;
            (default.name.as_ref(), (DefaultMiddleware::stored_name(), Some(json!(default))))
        }
    };
    Ok(Writes {
        objects: vec![object],
        names: name.into_iter().cloned().collect(),
        warnings: Vec::new(),
    })
}

fn additions(text: &str) -> Result<Writes, ApiError> {
    let file = MiddlewareChange::parse(text)?;
    let mut writes = Writes { warnings: file.warnings, ..Writes::default() };
    for (name, middleware) in file.middlewares {
        let (key, value) = (Middleware::stored_name(&name), json!(middleware));
        let max = key.kind.kib_max();
        if value.to_string().len() > max * 1024 {
            return Err(ApiError::user(format!(
                "the middleware `{name}` is larger than {max} KiB"
            ))
            .hint("shorten its lists"));
        }
        writes.objects.push((key, Some(value)));
        writes.names.push(name);
    }
    Ok(writes)
}

fn check_default(view: &ClusterView<'_>, default: &DefaultMiddleware) -> Result<(), ApiError> {
    let Some(name) = &default.name else { return Ok(()) };
    require_support(view.state, "a default middleware")?;
    Resolver::new(view, None)
        .chain(name)
        .map_err(|reason| ApiError::user(format!("`{name}` would close all sites: {reason}")))?;
    for exempt in &default.except {
        let (app, service) = exempt
            .split_once('/')
            .map_or((exempt.as_str(), None), |(app, service)| (app, Some(service)));
        let revision = view.state.winner(&AppName::new(app));
        if revision
            .is_none_or(|it| service.is_some_and(|name| it.deployment(&name.into()).is_none()))
        {
            return Err(ApiError::user(format!("there is no app or service `{exempt}`"))
                .hint("use `APP` or `APP/SERVICE` as in `muster ingress ls`"));
        }
    }
    Ok(())
}

/// Checks that no host would ignore a setting.
///
/// # Errors
///
/// If one that serves sites is too old.
pub fn require_support(state: &State, setting: &str) -> Result<(), ApiError> {
    let Some(host) = older_hosts(state).into_iter().next() else { return Ok(()) };
    Err(ApiError::user(format!(
        "host `{host}` runs an older version, which does not support {setting}"
    ))
    .hint("upgrade muster on all hosts and try again"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use muster_logic::testing::Cluster;

    #[test]
    fn default_is_refused_while_an_older_host_may_come_back() {
        let mut cluster = Cluster::new(2);
        cluster.change(2, |facts| facts.middlewares = false);
        cluster.kill(2);
        let default = DefaultMiddleware { name: Some("all".to_owned()), ..<_>::default() };
        let error = cluster.look(|view| check_default(view, &default)).unwrap_err();
        assert!(error.message.contains("host `name2` runs an older version"), "{error:?}");
    }
}
