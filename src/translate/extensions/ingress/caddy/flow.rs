//! Follows requests through the directives of a site. Each directive with a matcher splits off a branch, and the first
//! branch that a request matches says what happens to it.

use std::collections::BTreeSet;

use super::super::budget::Budget;
use super::super::conditions::{self, all, is_impossible};
use super::super::values::Names;
use super::directives::{forward_auth, headers, proxy, redirect, users};
use super::matchers::{NamedMatchers, Selection};
use super::order;
use super::syntax::{Directive, name};
use muster_compose::project::parse_bytes;
use muster_model::{Filters, Matcher, Route};

/// Maximum number of directives in a block, and of branches of a site.
const BRANCHES_MAX: usize = 100;
/// Directives without which a site works and is as safe.
const OPTIONAL_DIRECTIVES: [&str; 5] = ["handle_errors", "log", "log_skip", "metrics", "tracing"];
/// Directives that let every request pass. Their matchers do not split requests.
const PASSIVE_DIRECTIVES: [&str; 4] = ["encode", "header", "request_body", "request_header"];
/// Directives that lead to the container.
const ROUTING_DIRECTIVES: [&str; 4] = ["handle", "handle_path", "reverse_proxy", "route"];
/// Other directives whose first argument can be a matcher. In the remaining ones, it may be a file.
const MATCHER_DIRECTIVES: [&str; 9] = [
    "abort",
    "basic_auth",
    "basicauth",
    "error",
    "file_server",
    "forward_auth",
    "redir",
    "respond",
    "uri",
];

/// Requests that are treated alike.
#[derive(Debug, Clone)]
pub(super) struct Branch {
    /// The requests, except those of earlier branches.
    pub(super) condition: Matcher,
    /// The backend and the filters.
    pub(super) route: Route,
    /// See [`ProxyRule::rank`](muster_model::ProxyRule::rank).
    pub(super) rank: i64,
    /// Whether a directive has responded.
    is_done: bool,
}

/// What becomes of a site.
pub(super) struct Outcome {
    pub(super) branches: Vec<Branch>,
    /// Why some requests are refused.
    pub(super) problems: BTreeSet<String>,
    /// Settings without an equivalent, which it works without.
    pub(super) lost: BTreeSet<String>,
}

/// A site that is being read.
pub(super) struct Flow<'n> {
    names: &'n Names<'n>,
    problems: BTreeSet<String>,
    lost: BTreeSet<String>,
    budget: &'n Budget,
}

/// How a block runs its directives.
#[derive(Clone, Copy, PartialEq)]
enum Block {
    Site,
    Handle,
    /// In the order in which they are written.
    Route,
}

/// What has happened to a branch in the current block.
#[derive(Clone, Copy, Default)]
struct Progress {
    /// Whether a `handle` has taken it. Only the first one that matches does.
    is_handled: bool,
    /// Whether the previous directive applied to it. Caddy joins adjacent directives with the same matcher.
    was_selected: bool,
}

/// Returns true for a directive that may refuse requests before they get to the container.
pub(super) fn is_guard(name: &str, directive: &Directive<'_>) -> bool {
    !is_passive(name, directive) && !ROUTING_DIRECTIVES.contains(&name)
}

fn is_passive(name: &str, directive: &Directive<'_>) -> bool {
    match name {
        "tls" => !directive.block.keys().any(|key| self::name(key) == "client_auth"),
        name => {
            name.starts_with('@')
                || PASSIVE_DIRECTIVES.contains(&name)
                || OPTIONAL_DIRECTIVES.contains(&name)
        }
    }
}

impl Branch {
    fn close(&mut self) {
        self.route = Route { filters: Filters::deny_all(), ..Route::default() };
        self.is_done = true;
    }

    /// Moves it to the place of a directive of the site that has applied to it.
    fn raise_rank<'a>(
        &mut self,
        (name, directive): (&str, &Directive<'a>),
        named: &NamedMatchers<'_, 'a>,
    ) {
        if is_guard(name, directive) && !self.is_done {
            self.rank = order::GUARDED_RANK;
        } else if !is_passive(name, directive) {
            self.rank =
                self.rank.max(order::rank((name, directive), named, self.route.is_protected()));
        }
    }

    /// Returns the prefix that has been removed from the path.
    fn stripped_prefix(&self) -> &str {
        self.route.filters.strip_prefixes.first().map_or("", String::as_str)
    }

    /// Returns true if all its requests meet a condition, as far as their paths show.
    fn is_within(&self, condition: &Matcher) -> bool {
        let both = all([self.condition.clone(), condition.clone()]);
        self.condition == *condition
            || conditions::route(&both, 0) == conditions::route(&self.condition, 0)
    }
}

impl<'n> Flow<'n> {
    /// Reads a site. `names` are those of the project's services.
    pub(super) fn run(site: &Directive<'_>, names: &'n Names<'n>, budget: &'n Budget) -> Outcome {
        let mut flow = Self { names, problems: BTreeSet::new(), lost: BTreeSet::new(), budget };
        let (condition, route) = (Matcher::constant(true), Route::default());
        let mut whole = Branch { condition, route, rank: 0, is_done: false };
        let all = flow.block((site, Block::Site), whole.clone(), &NamedMatchers::default());
        let all = all.unwrap_or_else(|| {
            flow.problems = ["it has too many directives with matchers".to_owned()].into();
            whole.rank = order::GUARDED_RANK;
            vec![whole]
        });
        let mut branches: Vec<Branch> = Vec::new();
        // Requests that no directive concerns are left to other sites with the same address.
        for mut branch in all.into_iter().filter(|branch| branch.rank > 0) {
            if !branch.is_done {
                branch.close();
            }
            let mut earlier = branches
                .iter()
                .map_while(|it| budget.spend_on(&(&it.condition, &branch.condition)).map(|()| it));
            if !earlier.any(|earlier| branch.is_within(&earlier.condition)) {
                branches.push(branch);
            }
        }
        let mut floor = 0;
        for branch in branches.iter_mut().rev() {
            branch.rank = branch.rank.max(floor);
            floor = branch.rank + 1;
        }
        Outcome { branches, problems: flow.problems, lost: flow.lost }
    }

    /// Passes a branch through a block. Returns `None` if that exceeds a limit.
    fn block<'d, 'a>(
        &mut self,
        (block, kind): (&'d Directive<'a>, Block),
        branch: Branch,
        outer: &NamedMatchers<'d, 'a>,
    ) -> Option<Vec<Branch>> {
        if block.block.len() > BRANCHES_MAX {
            return None;
        }
        let (named, mut directives) = (outer.with(block), block.children());
        if kind != Block::Route {
            order::sort(&mut directives, &named);
        }
        let mut branches = vec![(branch, Progress::default())];
        let mut previous = None;
        for (name, directive) in directives {
            let is_handle = matches!(name, "handle" | "handle_path");
            let selector = Some((directive.split_matcher().0, is_handle));
            let is_joined = std::mem::replace(&mut previous, selector) == selector;
            for (branch, progress) in std::mem::take(&mut branches) {
                let is_selected = is_joined && progress.was_selected;
                let passed = Progress { was_selected: false, ..progress };
                if branch.is_done || is_handle && progress.is_handled && !is_selected {
                    branches.push((branch, passed));
                    continue;
                }
                let (selected, rest) =
                    self.directive((name, directive), (branch, is_selected), &named)?;
                for mut branch in selected {
                    if kind == Block::Site {
                        branch.raise_rank((name, directive), &named);
                    }
                    let is_handled = progress.is_handled || is_handle;
                    let was_selected = !is_passive(name, directive);
                    branches.push((branch, Progress { is_handled, was_selected }));
                }
                branches.extend(rest.map(|rest| (rest, passed)));
            }
            if branches.len() > BRANCHES_MAX {
                return None;
            }
        }
        Some(branches.into_iter().map(|(branch, _)| branch).collect())
    }

    /// Applies a directive to the requests of a branch that it selects. Also returns the branch of the others.
    /// `is_selected` says that its matcher is known to hold.
    fn directive<'d, 'a>(
        &mut self,
        (name, directive): (&str, &'d Directive<'a>),
        (mut branch, is_selected): (Branch, bool),
        named: &NamedMatchers<'d, 'a>,
    ) -> Option<(Vec<Branch>, Option<Branch>)> {
        self.budget.spend_on(&(directive, &branch.route, &branch.condition))?;
        if is_passive(name, directive) {
            self.decorate((name, directive), &mut branch.route.filters);
            return Some((vec![branch], None));
        }
        let (token, arguments) = match directive.split_matcher() {
            split if ROUTING_DIRECTIVES.contains(&name) || MATCHER_DIRECTIVES.contains(&name) => {
                split
            }
            split if name == "rewrite" && !split.1.is_empty() => split,
            _ => ("", directive.arguments),
        };
        let Selection { matcher, is_exact } =
            named.select(if is_selected { "" } else { token }, branch.stripped_prefix());
        self.budget.spend_on_matcher(&matcher)?;
        let rest = (!branch.is_within(&matcher)).then(|| branch.clone());
        branch.condition = all([branch.condition, matcher]);
        if is_impossible(&branch.condition) {
            return Some((Vec::new(), rest));
        }
        let result = match name {
            _ if !is_exact => Err(format!("its matcher `{token}` is not supported")),
            "handle_path" if is_selected && !branch.stripped_prefix().is_empty() => {
                Err(format!("`handle_path {token}` follows a block with the same matcher"))
            }
            "handle" | "handle_path" | "route" => {
                match enter((name, token, arguments), &mut branch) {
                    Ok(kind) => return Some((self.block((directive, kind), branch, named)?, rest)),
                    Err(reason) => Err(reason),
                }
            }
            _ => self.handle(name, (directive, arguments), &mut branch),
        };
        if let Err(reason) = result {
            self.problems.insert(reason);
            branch.close();
        }
        Some((vec![branch], rest))
    }

    /// Applies a directive that checks or answers requests. `call` has the arguments after its matcher.
    fn handle(
        &mut self,
        name: &str,
        call: (&Directive<'_>, &str),
        branch: &mut Branch,
    ) -> Result<(), String> {
        let filters = &mut branch.route.filters;
        match name {
            "basic_auth" | "basicauth" if filters.users.is_empty() => {
                filters.users = users(call.0)?
            }
            "forward_auth" if filters.forward_auth.is_none() => {
                filters.forward_auth = Some(forward_auth(call, self.names)?);
            }
            "basic_auth" | "basicauth" | "forward_auth" => {
                return Err(format!("a second `{name}` applies to the same requests"));
            }
            "redir" => {
                let to = redirect(call.1)?;
                if to.keep_path && !filters.strip_prefixes.is_empty() {
                    return Err("`redir` with `{uri}` is not supported in `handle_path`".to_owned());
                }
                (filters.redirect, branch.is_done) = (Some(to), true);
            }
            "reverse_proxy" => {
                proxy(call, &mut branch.route, &mut self.lost)?;
                branch.is_done = true;
            }
            name => return Err(format!("`{name}` is not supported here, and could protect it")),
        }
        Ok(())
    }

    /// Applies a directive that lets every request pass.
    fn decorate(&mut self, (name, directive): (&str, &Directive<'_>), filters: &mut Filters) {
        let has_matcher = !directive.split_matcher().0.is_empty();
        match name {
            "header" | "request_header" if has_matcher => {
                self.lost.insert(format!("{name} {}", directive.split_matcher().0));
            }
            "header" => headers(name, directive, &mut filters.response_headers, &mut self.lost),
            "request_header" => {
                headers(name, directive, &mut filters.request_headers, &mut self.lost)
            }
            "encode" => filters.compress = true,
            "request_body" => {
                let size = directive.block.get("max_size").map_or("", |size| size.arguments);
                filters.body_max = parse_bytes(size);
            }
            name if OPTIONAL_DIRECTIVES.contains(&name) => _ = self.lost.insert(name.to_owned()),
            _ => {}
        }
    }
}

/// Prepares a branch for the block of `handle`, `handle_path` or `route`, given with its matcher and other arguments.
fn enter(
    (name, token, arguments): (&str, &str, &str),
    branch: &mut Branch,
) -> Result<Block, String> {
    let prefix = token.strip_suffix("/*").or(token.strip_suffix('*')).unwrap_or(token);
    let has_prefix = token.starts_with('/') && !prefix.contains('*');
    if !arguments.is_empty() || name == "handle_path" && !has_prefix {
        return Err(format!("`{name}` has an argument that is not supported"));
    }
    if name == "handle_path" && !prefix.is_empty() {
        let whole = format!("{}{}", branch.stripped_prefix(), prefix.trim_end_matches('/'));
        branch.route.filters.strip_prefixes = vec![whole.to_ascii_lowercase()];
    }
    Ok(if name == "route" { Block::Route } else { Block::Handle })
}
