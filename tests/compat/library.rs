//! Rust programs that were written for a release still compile and work. Each release has a list of its public paths,
//! which only has to compile, and a program that uses the library the way its users do.
//!
//! From 3e3677f on, a list also has the signatures and struct literals of the part that is meant for programs. If a new
//! field breaks one, add a method or a new type instead. The lists leave out generic methods, the members of generic
//! types, the fixtures behind the feature `testing`, and what docs/reference/compatibility.md lists as removed.

#![allow(deprecated, reason = "old names are the subject")]

#[path = "releases/08e459d/program.rs"]
mod program_08e459d;
#[path = "releases/1daf47a/program.rs"]
mod program_1daf47a;
#[path = "releases/3e3677f/program.rs"]
mod program_3e3677f;

use std::error::Error;
use std::path::Path;

use crate::harness::Cluster;

/// Imports the names from each of the modules.
macro_rules! names {
    ($($($module:ident)::+),+: $($name:ident)+) => { names!([$($($module)::+),+] {$($name),+}); };
    ([$($($module:ident)::+),+] $names:tt) => { $(const _: () = { use $($module)::+::$names; };)+ };
}

macro_rules! variants {
    ($($enum:ident)::+: $($variant:ident)+) => { const _: () = { use $($enum)::+::{$($variant),+}; }; };
}

macro_rules! fields {
    ($struct:path: $($field:tt)+) => { const _: fn(&$struct) = |value| { $(let _ = &value.$field;)+ }; };
}

/// Names methods and associated constants.
macro_rules! methods {
    ($type:path: $($method:ident)+) => { const _: fn() = || { $(let _ = <$type>::$method;)+ }; };
}

macro_rules! trait_methods {
    ($trait:path: $($method:ident)+) => {
        const _: () = { fn _uses<T: $trait>() { $(let _ = <T as $trait>::$method;)+ } };
    };
}

/// Calls a function with arguments of these types, and returns its result.
macro_rules! signature {
    (fn $($function:ident)::+($($name:ident: $type:ty),*) -> $output:ty) => {
        const _: () = { fn _calls($($name: $type),*) -> $output { $($function)::+($($name),*) } };
    };
    (async fn $($function:ident)::+($($name:ident: $type:ty),*) -> $output:ty) => {
        const _: () = { async fn _calls($($name: $type),*) -> $output { $($function)::+($($name),*).await } };
    };
}

/// Builds a struct from exactly these fields.
macro_rules! literal {
    ($($struct:ident)::+ { $($field:ident: $type:ty),* }) => {
        const _: fn($($type),*) -> $($struct)::+ = |$($field),*| $($struct)::+ { $($field),* };
    };
}

#[allow(unused_imports, reason = "importing is the test")]
mod paths_08e459d {
    use muster::*;

    include!("releases/08e459d/paths.list");
}

#[allow(unused_imports, reason = "importing is the test")]
mod paths_1daf47a {
    use muster::*;

    include!("releases/1daf47a/paths.list");
}

#[allow(unused_imports, reason = "importing is the test")]
#[allow(clippy::type_complexity, reason = "a literal names the types of all fields")]
mod paths_3e3677f {
    use muster::*;

    include!("releases/3e3677f/paths.list");
}

const PROJECT: &str = "services:
  web:
    image: nginx:${TAG}
    ports: ['8080:80']
    deploy: {replicas: 2}
";

type Report = Result<Vec<String>, Box<dyn Error>>;

/// Runs a program with the folder of a project and the socket of a fake agent, and checks what it reports.
fn check(program: impl AsyncFn(&Path, &Path) -> Report) {
    let cluster = Cluster::new(PROJECT);
    let (folder, socket) = (cluster.sandbox.project(), cluster.sandbox.socket());
    let report = tokio::runtime::Runtime::new().unwrap().block_on(program(&folder, &socket));
    let expected = [
        "loaded shop with web",
        "translated web with 0 refusals",
        "exported the image: true",
        "submitted revision 1",
        "the cluster runs shop",
        "the cluster has the same revision: true",
    ];
    assert_eq!(report.unwrap(), expected);
}

#[test]
fn a_program_for_08e459d_deploys_and_exports() {
    check(program_08e459d::run);
}

#[test]
fn a_program_for_1daf47a_deploys_and_exports() {
    check(program_1daf47a::run);
}

#[test]
fn a_program_for_3e3677f_deploys_and_exports() {
    check(program_3e3677f::run);
}

#[test]
fn old_build_options_survive_their_header() {
    use muster::api::wire::BuildOptions;
    use muster::docker::BuildImage;

    let image = BuildImage {
        reference: "shop-web".to_owned(),
        target: Some("release".to_owned()),
        pull: true,
        ..BuildImage::default()
    };
    let header = BuildOptions::from(image.clone()).to_header();
    assert_eq!(BuildImage::from(BuildOptions::from_header(header.as_bytes()).unwrap()), image);
}

#[test]
fn old_upstreams_have_the_name_servers() {
    let found = muster_dns::Upstreams::parse("nameserver 192.0.2.1\nnameserver fe80::1%eth0\n");
    assert_eq!(found.addresses, ["192.0.2.1:53".parse().unwrap()]);
    assert_eq!(found.skipped, ["fe80::1%eth0"]);
}
