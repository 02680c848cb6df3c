//! Middlewares of Traefik as filters of a route.

use std::collections::{BTreeMap, BTreeSet};

use super::budget::{Budget, REGEX_COST};
use super::labels::{Options, is_true, list, objects};
use super::rewrites::{Target, changes_any_path, redirect};
use super::values::{
    Names, auth_server_problem, is_path, is_token, is_user, middleware_reference, network,
};
use super::{filters, headers};
use muster_compose::project::Project;
use muster_model::limits::Limit;
use muster_model::{Filters, ForwardAuth, LABELS_SUFFIX, RegexRedirect, STORED_SUFFIX};

/// Prefix of the labels that define middlewares.
pub(super) const MIDDLEWARES: &str = "traefik.http.middlewares.";
/// Maximum number of middlewares of a router. More means that a chain contains itself.
const CHAIN_MAX: usize = 100;
/// Middlewares without which a site works and is as safe.
const OPTIONAL: [&str; 7] = [
    "circuitbreaker",
    "contenttype",
    "errors",
    "grpcweb",
    "inflightreq",
    "passtlsclientcert",
    "retry",
];

/// The middlewares of a project or file.
#[derive(Debug)]
pub(super) struct Middlewares<'a> {
    /// By name. `None` if services define one differently.
    all: BTreeMap<String, Option<Options<'a>>>,
    /// The suffix of their full names.
    suffix: &'static str,
}

/// A host with the way in which clients connect.
#[derive(Debug)]
pub(super) struct RequestTarget<'a> {
    /// Empty for a middleware that any site can use.
    pub(super) host: String,
    pub(super) is_secure: bool,
    /// Names of services, for forward authentication.
    pub(super) names: &'a Names<'a>,
    pub(super) budget: &'a Budget,
}

/// What middlewares do to requests.
#[derive(Debug, Default)]
pub(super) struct Effect {
    pub(super) filters: Filters,
    /// Redirects that only concern some URLs.
    pub(super) redirects: Vec<RegexRedirect>,
    /// What has no equivalent, although the site works without.
    pub(super) lost: BTreeSet<String>,
    /// Whether requests are only redirected to HTTPS.
    pub(super) only_https: bool,
    n_passed: usize,
}

impl Effect {
    /// Returns true if the remaining middlewares get no requests.
    fn is_complete(&self) -> bool {
        self.only_https || self.filters.redirect.is_some()
    }
}

impl<'a> Middlewares<'a> {
    /// Finds the middlewares of all services.
    pub(super) fn of(project: &'a Project) -> Self {
        let mut all = BTreeMap::new();
        let services = project.services.values();
        for (name, options) in services.flat_map(|service| objects(service, MIDDLEWARES)) {
            let is_consistent =
                all.get(&name).is_none_or(|known: &Option<_>| known.as_ref() == Some(&options));
            all.insert(name, is_consistent.then_some(options));
        }
        Self { all, suffix: LABELS_SUFFIX }
    }

    /// Holds one middleware of a file. Its chain refers to the others by name.
    pub(super) fn single(name: &str, options: Options<'a>) -> Self {
        Self { all: [(name.to_owned(), Some(options))].into(), suffix: STORED_SUFFIX }
    }

    /// Translates a middleware for any site. Also returns what it works without.
    pub(super) fn standalone(
        &self,
        name: &str,
        names: &Names<'_>,
        budget: &Budget,
    ) -> Result<(muster_model::Middleware, BTreeSet<String>), String> {
        let effect = |is_secure| {
            self.effect(name, &RequestTarget { host: String::new(), is_secure, names, budget })
        };
        let Effect { mut filters, redirects, lost, .. } = effect(true)?;
        names.mark_foreign(&mut filters);
        let https_only = effect(false)?.only_https;
        Ok((muster_model::Middleware { filters, https_only, redirects }, lost))
    }

    /// Returns what a list of middlewares does.
    ///
    /// # Errors
    ///
    /// Why the site must not be served with the others alone, in words that follow the name of its router.
    pub(super) fn effect(&self, names: &str, visit: &RequestTarget<'_>) -> Result<Effect, String> {
        let mut effect = Effect::default();
        self.apply_chain(names, visit, &mut effect)?;
        Ok(effect)
    }

    fn apply_chain(
        &self,
        names: &str,
        visit: &RequestTarget<'_>,
        effect: &mut Effect,
    ) -> Result<(), String> {
        for name in list(names) {
            if effect.is_complete() {
                return Ok(());
            }
            effect.n_passed += 1;
            if effect.n_passed > CHAIN_MAX {
                return Err(format!("its middleware `{name}` contains itself"));
            }
            let key = name.to_ascii_lowercase();
            let key = key.replace("@swarm", LABELS_SUFFIX);
            let key = key.strip_suffix(self.suffix).unwrap_or(&key);
            if let (None, Some(other)) =
                (self.all.get(key), middleware_reference(name, self.suffix))
            {
                effect.filters.middlewares.push(other);
                continue;
            }
            let Some(Some(options)) = self.all.get(key) else {
                let reason = match self.all.contains_key(key) {
                    true => "has different definitions in this project",
                    false => "is not defined in this project",
                };
                return Err(format!("its middleware `{name}` {reason}, and could protect it"));
            };
            let n_regexes =
                options.keys().filter(|option| option.ends_with(".regex")).count() as u64;
            let is_affordable = visit
                .budget
                .spend(REGEX_COST * n_regexes)
                .and_then(|()| visit.budget.spend_on(options));
            is_affordable.ok_or_else(|| Limit::ExpandedLabels.to_string())?;
            let kinds = options.keys().map(|path| path.split('.').next().unwrap_or(path));
            for kind in kinds.collect::<BTreeSet<&str>>() {
                if kind == "chain" {
                    let members = options.get("chain.middlewares");
                    let empty = || format!("its middleware `{name}` is a chain without members");
                    self.apply_chain(members.ok_or_else(empty)?, visit, effect)?;
                    continue;
                }
                let own = Middleware { kind, options };
                own.apply(visit, effect)
                    .map_err(|reason| format!("its middleware `{name}` {reason}"))?;
            }
        }
        Ok(())
    }
}

fn get<'a>(options: &Options<'a>, path: &str) -> &'a str {
    options.get(path).copied().unwrap_or_default()
}

/// A middleware of one kind.
struct Middleware<'o, 'a> {
    kind: &'o str,
    options: &'o Options<'a>,
}

impl<'a> Middleware<'_, 'a> {
    fn get(&self, option: &str) -> &'a str {
        get(self.options, &format!("{}.{option}", self.kind))
    }

    fn strings(&self, option: &str) -> Vec<String> {
        list(self.get(option)).map(str::to_owned).collect()
    }

    /// Notes the options that are not among these.
    fn note_unsupported(&self, known: &[&str], effect: &mut Effect) {
        let own = self.options.iter().filter(|(path, value)| {
            let option = path.strip_prefix(self.kind).and_then(|rest| rest.strip_prefix('.'));
            option.is_some_and(|option| !known.contains(&option)) && !value.is_empty()
        });
        effect.lost.extend(own.map(|(path, _)| path.clone()));
    }

    /// Adds what it does.
    ///
    /// # Errors
    ///
    /// Why it has no equivalent, in words that follow its name.
    fn apply(&self, visit: &RequestTarget<'_>, effect: &mut Effect) -> Result<(), String> {
        match self.kind {
            "redirectscheme" => self.redirect_scheme(visit, effect),
            "redirectregex" => self.redirect_pattern(visit, effect),
            "basicauth" => self.users(effect),
            "forwardauth" => self.server(visit, effect),
            "ipallowlist" | "ipwhitelist" => self.clients(effect),
            "stripprefix" | "addprefix" => self.prefix(effect),
            "headers" => {
                let allowed = self.strings("allowedhosts");
                if !allowed.is_empty()
                    && !allowed.iter().any(|host| host.eq_ignore_ascii_case(&visit.host))
                {
                    return Err(format!("does not allow the host `{}`", visit.host));
                }
                let own = self
                    .options
                    .iter()
                    .filter_map(|(path, value)| Some((path.strip_prefix("headers.")?, *value)));
                let only_https = headers::add(own, visit.is_secure, effect);
                effect.only_https |= only_https;
                Ok(())
            }
            "ratelimit" => {
                self.rate_limit(effect);
                Ok(())
            }
            "compress" => {
                effect.filters.compress = true;
                self.note_unsupported(
                    &["encodings", "defaultencoding", "minresponsebodybytes"],
                    effect,
                );
                Ok(())
            }
            "buffering" => {
                let size = self.get("maxrequestbodybytes");
                effect.filters.body_max = size.parse().ok().filter(|size| *size > 0);
                let memory = ["memrequestbodybytes", "memresponsebodybytes"];
                self.note_unsupported(&[&memory[..], &["maxrequestbodybytes"]].concat(), effect);
                Ok(())
            }
            "replacepathregex" | "stripprefixregex" => {
                let patterns = match self.kind {
                    "stripprefixregex" => self.strings("regex"),
                    _ => vec![self.get("regex").to_owned()],
                };
                if patterns.iter().any(|pattern| changes_any_path(pattern)) {
                    return Err("rewrites paths in a way that muster does not support".to_owned());
                }
                effect.lost.insert(self.kind.to_owned());
                Ok(())
            }
            kind if OPTIONAL.contains(&kind) => {
                effect.lost.insert(kind.to_owned());
                Ok(())
            }
            kind => Err(format!("is of the kind `{kind}`, which muster does not support")),
        }
    }

    fn rate_limit(&self, effect: &mut Effect) {
        let (average, period, burst) = (self.get("average"), self.get("period"), self.get("burst"));
        let limit = filters::traefik_rate_limit(average, period, burst);
        // Counting by address instead would throttle all clients of a proxy together.
        let by_address = !self.options.keys().any(|key| key.contains(".sourcecriterion."));
        match limit.filter(|_| by_address && effect.filters.rate_limit.is_none()) {
            Some(limit) => effect.filters.rate_limit = Some(limit),
            None if matches!(average, "" | "0") => {}
            None => _ = effect.lost.insert(self.kind.to_owned()),
        }
        self.note_unsupported(&["average", "period", "burst"], effect);
    }

    fn redirect_scheme(
        &self,
        visit: &RequestTarget<'_>,
        effect: &mut Effect,
    ) -> Result<(), String> {
        let is_usual = matches!(self.get("port"), "" | "443");
        if !self.get("scheme").eq_ignore_ascii_case("https") || !is_usual {
            return Err("redirects to a port other than the HTTPS port".to_owned());
        }
        effect.only_https |= !visit.is_secure;
        Ok(())
    }

    fn redirect_pattern(
        &self,
        visit: &RequestTarget<'_>,
        effect: &mut Effect,
    ) -> Result<(), String> {
        let (regex, replacement) = (self.get("regex"), self.get("replacement"));
        let permanent = is_true(self.get("permanent"));
        let target = redirect((regex, replacement), (&visit.host, visit.is_secure), permanent);
        match target.map(|target| if visit.host.is_empty() { Target::Partial } else { target }) {
            Some(Target::Https) => effect.only_https = true,
            Some(Target::To(redirect)) => effect.filters.redirect = Some(redirect),
            Some(Target::Partial) => {
                let (regex, replacement) = (regex.to_owned(), replacement.to_owned());
                effect.redirects.push(RegexRedirect { regex, replacement, permanent });
            }
            None => return Err("redirects in a way that muster does not support".to_owned()),
        }
        Ok(())
    }

    fn users(&self, effect: &mut Effect) -> Result<(), String> {
        let users = self.strings("users");
        let is_file = !self.get("usersfile").is_empty();
        if is_file || users.is_empty() || !users.iter().all(|line| is_user(line)) {
            return Err("has no users with hashed passwords in its labels".to_owned());
        }
        if !effect.filters.users.is_empty() {
            return Err("asks for a second password".to_owned());
        }
        effect.filters.users = users;
        let removed = is_true(self.get("removeheader")).then_some("authorization");
        // Traefik puts the user into this header, so the container trusts it.
        let user_header = Some(self.get("headerfield")).filter(|name| is_token(name));
        for name in removed.into_iter().chain(user_header) {
            effect.filters.request_headers.insert(name.to_ascii_lowercase(), String::new());
        }
        self.note_unsupported(&["users", "realm", "removeheader"], effect);
        Ok(())
    }

    fn server(&self, visit: &RequestTarget<'_>, effect: &mut Effect) -> Result<(), String> {
        let address = self.get("address").to_owned();
        if let Some(reason) = auth_server_problem(&address, visit.names) {
            return Err(format!("queries a server that the ingress cannot reach: {reason}"));
        }
        if effect.filters.forward_auth.is_some() {
            return Err("queries a second server".to_owned());
        }
        // Clients could send the headers that the container expects from the server.
        if !self.get("authresponseheadersregex").is_empty() {
            return Err("selects headers with `authResponseHeadersRegex`".to_owned());
        }
        if !effect.filters.strip_prefixes.is_empty() || !effect.filters.add_prefix.is_empty() {
            effect.lost.insert("the rewritten path for forwardauth".to_owned());
        }
        let headers = self.strings("authresponseheaders").into_iter();
        let headers = headers.filter(|name| is_token(name)).collect();
        effect.filters.forward_auth = Some(ForwardAuth { address, headers });
        self.note_unsupported(&["address", "authresponseheaders", "trustforwardheader"], effect);
        Ok(())
    }

    fn clients(&self, effect: &mut Effect) -> Result<(), String> {
        let allowed: Option<BTreeSet<_>> = list(self.get("sourcerange")).map(network).collect();
        let Some(allowed) = allowed.filter(|allowed| !allowed.is_empty()) else {
            return Err("has no valid list of networks".to_owned());
        };
        if !effect.filters.clients.is_empty() {
            return Err("is a second list of networks".to_owned());
        }
        // The list is then for the clients of another proxy, and may well include that proxy.
        if !matches!(self.get("ipstrategy.depth"), "" | "0")
            || !self.get("ipstrategy.excludedips").is_empty()
        {
            return Err("takes the client's address from `X-Forwarded-For`".to_owned());
        }
        effect.filters.clients = allowed;
        self.note_unsupported(&["sourcerange", "rejectstatuscode"], effect);
        Ok(())
    }

    fn prefix(&self, effect: &mut Effect) -> Result<(), String> {
        let is_added = self.kind == "addprefix";
        let prefixes = self.strings(if is_added { "prefix" } else { "prefixes" });
        let Filters { strip_prefixes, add_prefix, .. } = &mut effect.filters;
        // Prefixes are removed first, and only once.
        let is_free = add_prefix.is_empty() && (is_added || strip_prefixes.is_empty());
        let is_valid = !prefixes.is_empty() && prefixes.iter().all(|prefix| is_path(prefix));
        if !is_free || !is_valid {
            return Err("rewrites paths in a way that muster does not support".to_owned());
        }
        match is_added {
            true => *add_prefix = prefixes.concat(),
            false => *strip_prefixes = prefixes,
        }
        Ok(())
    }
}
