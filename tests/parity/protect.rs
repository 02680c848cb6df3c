//! Prints for how many files of a corpus `muster volume protect` covers all local data, and why not for the rest. Runs
//! the agents' decisions on a model of two hosts, and no container. `CORPUS` is the same as for `make parity`.

#![expect(
    clippy::print_stdout,
    clippy::unwrap_used,
    reason = "it prints a report, and may stop on a broken corpus"
)]

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use muster::compose::{LoadOptions, Skip, load};
use muster::logic::testing::{Cluster, host};
use muster::logic::volumes::protection::{Proposal, Survey};
use muster::logic::volumes::standby::groups;
use muster::model::{Protection, SealedRevision, StandbyRules, WallSeconds};
use muster::translate::{Context, translate};

const TARGET_PERCENT: usize = 95;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Outcome {
    DoesNotLoad,
    NoLocalData,
    ByDefault,
    WithInclude,
    LeftOut,
}

fn main() -> ExitCode {
    let corpus =
        PathBuf::from(std::env::var("CORPUS").unwrap()).canonicalize().expect("CORPUS is a folder");
    let mut counts = BTreeMap::<Outcome, usize>::new();
    for line in std::fs::read_to_string(corpus.join("files.tsv")).unwrap().lines().skip(1) {
        let (repository, path) = line.split_once('\t').unwrap();
        let outcome = revision(&corpus.join(repository.replace('/', "+")).join(path))
            .map_or(Ok(Outcome::DoesNotLoad), |file| check(&file));
        let outcome = outcome.inspect_err(|reason| println!("{repository}/{path}: {reason}"));
        *counts.entry(outcome.unwrap_or(Outcome::LeftOut)).or_default() += 1;
    }
    let n_with_data: usize = counts.range(Outcome::ByDefault..).map(|(_, count)| count).sum();
    let n_protected = n_with_data - counts.get(&Outcome::LeftOut).unwrap_or(&0);
    println!("{counts:?}\n{n_protected} of {n_with_data} files with local data need no edit");
    ExitCode::from(u8::from(n_protected == 0 || 100 * n_protected < TARGET_PERCENT * n_with_data))
}

fn revision(file: &Path) -> Option<SealedRevision> {
    let options = LoadOptions {
        files: vec![file.into()],
        project_name: Some("app".to_owned()),
        working_directory: file.parent()?.into(),
        environment: [("HOME".to_owned(), "/home/user".to_owned())].into(),
        skip: Skip { consistency: true, env_files: true, ..Skip::default() },
        ..LoadOptions::default()
    };
    let project = load(&options).ok()?.project;
    let context =
        Context { host: host(1), remote: false, command: "up".into(), at: WallSeconds(0) };
    let mut revision = translate(&project, &context).revision;
    revision.data.folder = Some(project.working_dir.to_str()?.to_owned());
    // The platforms that these files are written for declare missing volumes.
    let keys = Vec::from_iter(
        revision.all_deployments().flat_map(|(_, one)| one.volumes()).map(str::to_owned),
    );
    for key in keys {
        revision
            .volumes
            .entry(key.clone())
            .or_insert(muster::model::VolumeSpec { name: key, ..Default::default() });
    }
    Some(revision.into())
}

fn check(revision: &SealedRevision) -> Result<Outcome, String> {
    let survey = |settings: &Protection| {
        let proposal =
            Proposal { settings: Some(settings), revision: Some(revision), ..Proposal::default() };
        Cluster::new(2).look(|view| Survey::of(view, proposal))
    };
    let mut settings =
        Protection { standby: Some(StandbyRules::default()), ..Protection::default() };
    settings.choices = survey(&settings)
        .sets
        .into_iter()
        .flat_map(|set| set.undecided)
        .map(|name| (name, true))
        .collect();
    let survey = survey(&settings);
    let copied = groups(&survey.annotated(revision).into());
    for set in survey.sets.iter().filter(|set| set.data.len() + set.undecided.len() > 0) {
        if !copied.iter().any(|group| group.volumes.keys().eq(set.data.keys())) {
            return Err(set
                .blocker
                .as_ref()
                .map_or("no copy is planned".to_owned(), ToString::to_string));
        }
    }
    Ok(match (copied.is_empty(), settings.choices.is_empty()) {
        (true, _) => Outcome::NoLocalData,
        (false, true) => Outcome::ByDefault,
        (false, false) => Outcome::WithInclude,
    })
}
