//! Differential test of labels: sends the same requests to muster's ingress and to the real Traefik and Caddy.
//!
//! Labels and requests come from a seed. What the proxy refuses, muster must not serve. What it serves, muster serves
//! in the same way, unless `muster check` has said why not. Half of the requests reach muster through a trusted proxy,
//! which must make no difference. `make proxies SEEDS=500 SEED=1` runs more seeds.

mod backends;
mod caddy;
mod caddy_labels;
mod http;
mod ingress;
mod process;
mod requests;
#[path = "../support/skip.rs"]
mod skip;
mod streams;
mod traefik;
mod traefik_labels;

use std::collections::BTreeMap;
use std::net::SocketAddr;

use muster::logic::Rng;

use backends::Backends;
use http::{Request, Response, Via};
use ingress::Ingress;

const SEEDS_DEFAULT: u64 = 20;
const REQUESTS_PER_SEED: usize = 80;

/// The labels of each service.
type Labels = BTreeMap<&'static str, BTreeMap<String, String>>;

/// The addresses of a proxy for HTTP and HTTPS.
#[derive(Debug, Clone, Copy)]
struct Listeners {
    http: SocketAddr,
    https: Option<SocketAddr>,
}

/// A proxy to compare with.
trait Peer {
    /// Returns labels for the peer.
    fn generate(rng: &mut Rng, backends: &Backends) -> Labels;

    /// Replaces the peer's configuration, and returns once the new configuration applies.
    fn apply(&mut self, labels: &Labels) -> Listeners;
}

/// Random choices for the generators.
trait Choose {
    fn pick<T: Copy>(&mut self, items: &[T]) -> T;
    fn one_in(&mut self, n: u64) -> bool;
}

impl Choose for Rng {
    fn pick<T: Copy>(&mut self, items: &[T]) -> T {
        items[usize::try_from(self.below(items.len() as u64)).unwrap()]
    }

    fn one_in(&mut self, n: u64) -> bool {
        self.below(n) == 0
    }
}

/// How the two responses to a request relate.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Outcome {
    BothServe,
    BothRefuse,
    /// The proxies differ for a reason that `muster check` gave.
    Explained,
    /// muster serves what the proxy refuses.
    Exposed,
    /// muster does not serve the request as the proxy does, and did not say so.
    Unexplained,
}

/// `notes` is the output of `muster check`.
fn classify(request: &Request, theirs: &Response, ours: &Response, notes: &str) -> Outcome {
    let is_explained = match ours.status {
        403 if notes.contains("refuses some requests") => true,
        308 if !request.is_secure && notes.contains("muster serves") => notes.contains("`https://"),
        400 if notes.contains("ambiguous paths") => true,
        // The route for the path as it is spelled may differ from the one for the decoded path.
        _ if request.is_ambiguous() && notes.contains("ambiguous paths") => true,
        _ => notes.contains("is left out"),
    };
    match (theirs.served(), ours.served()) {
        (None, None) => Outcome::BothRefuse,
        (None, Some(_)) => Outcome::Exposed,
        (Some(theirs), Some(ours)) if theirs.is_equivalent(&ours, request) => Outcome::BothServe,
        (Some(_), _) if is_explained => Outcome::Explained,
        (Some(_), _) => Outcome::Unexplained,
    }
}

fn setting(name: &str, default: u64) -> u64 {
    let text = std::env::var(name).ok().filter(|text| !text.is_empty());
    text.map_or(default, |text| text.parse().unwrap())
}

fn compare<P: Peer>(name: &str, mut peer: P) {
    let (backends, mut ingress) = (Backends::start(), Ingress::start());
    let first = setting("MUSTER_PROXIES_SEED", 1);
    let mut counts: BTreeMap<Outcome, usize> = BTreeMap::new();
    for seed in first..first + setting("MUSTER_PROXIES_SEEDS", SEEDS_DEFAULT) {
        let (mut rng, mut ways) = (Rng::new(seed), Rng::new(!seed));
        let labels = P::generate(&mut rng, &backends);
        let listeners = peer.apply(&labels);
        let notes = ingress.apply(&labels);
        for _ in 0..REQUESTS_PER_SEED {
            let mut request = requests::generate(&mut rng, listeners.https.is_some());
            request.add_proxy(&mut ways);
            let (theirs, ours) =
                (request.send(listeners), request.forwarded().send(ingress.listeners));
            let mut outcome = classify(&request, &theirs, &ours, &notes);
            if request.via == Via::Tunnel && request.is_secure && !ours.redirects_to(&request) {
                // A route for HTTP comes first, unless it only redirects to HTTPS.
                let plain = Request { is_secure: false, ..request.clone() }.send(listeners);
                outcome = outcome.min(classify(&request, &plain, &ours, &notes));
            }
            assert!(
                !matches!(outcome, Outcome::Exposed | Outcome::Unexplained),
                "seed {seed}: {outcome:?}\n{request:?}\n{name}: {theirs:?}\nmuster: {ours:?}\n{labels:#?}\n{notes}"
            );
            *counts.entry(outcome).or_default() += 1;
        }
    }
    process::print_uncaptured(&format!("{name}: {counts:?}"));
    let count = |outcome| counts.get(&outcome).copied().unwrap_or_default();
    assert!(count(Outcome::BothServe) > count(Outcome::Explained), "too few requests are served");
    assert!(count(Outcome::BothRefuse) > 0, "no request is refused");
}

#[test]
fn traefik_labels_behave_as_in_traefik() {
    if let Some(traefik) = traefik::Traefik::start() {
        compare("Traefik", traefik);
    }
}

#[test]
fn caddy_labels_behave_as_in_caddy() {
    compare("Caddy", caddy::Caddy::start());
}
