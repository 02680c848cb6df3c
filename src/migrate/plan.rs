//! Step 1: inspects the source and the target, and lists what will be done or why it cannot be. Changes nothing,
//! except that it starts the containers that read the data.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde::Serialize;
use serde_json::Value;

use crate::error::{Error, Problem, Result};
use crate::journal::{Apply, Phase, Record};
use crate::program::{Program, items, text};
use crate::source::locate::{Located, Wanted};
use crate::source::{Inventory, Source, SourceKind};
use crate::target::admission;
use crate::target::checks::{self, Access};
use crate::target::kubectl::Kubectl;
use crate::target::objects::{self, CLAIM, WORKLOADS, kind, label, name, of_kind, pod_spec};
use crate::target::pull_secret::PullSecret;
use crate::transfer::Tree;
use muster_compose::project::Project;
use muster_kubernetes::{DataCopy, DataSource, Migration};

/// A project, and how to migrate it.
pub struct Request<'a> {
    /// The project with the files and profiles that it runs with.
    pub project: &'a Project,
    /// The place where it runs.
    pub source: &'a dyn Source,
    /// The place where it goes.
    pub target: Kubectl,
    /// Its objects as YAML. A chart or overlay results in the same names.
    pub manifests: String,
    /// Its images and data.
    pub migration: Migration,
    /// How the export is applied.
    pub apply: Apply,
    /// The Secret to create for images.
    pub pull_secret: Option<PullSecret>,
    /// Data that is not copied.
    pub leave_behind: &'a [String],
    /// Maximum time until a pod starts, and until the project is ready.
    pub timeout: Duration,
}

/// Data that will be copied.
#[derive(Debug, Clone, Serialize)]
pub struct PlannedCopy {
    /// The volume or path.
    pub name: String,
    /// Its host, on muster.
    pub host: Option<String>,
    /// The space that it takes.
    pub bytes: u64,
    /// The name of the claim.
    pub claim: String,
    /// The size of the claim.
    pub claim_size: String,
}

/// A migration that has passed all checks.
#[derive(Serialize)]
pub struct Plan {
    /// The program that runs the project.
    pub source: SourceKind,
    /// The version of Kubernetes.
    pub version: String,
    /// Whether the namespace will be created.
    pub creates_namespace: bool,
    /// The images to build and push.
    pub images: Vec<String>,
    /// The registries whose logins go into the pull secret.
    pub logins: Vec<String>,
    /// The data to copy.
    pub data: Vec<PlannedCopy>,
    /// The running services.
    pub stops: BTreeSet<String>,
    /// The number of objects of each kind.
    pub kinds: BTreeMap<String, usize>,
    /// Facts that the user should know before confirming.
    pub notes: BTreeSet<String>,
    #[serde(skip)]
    pub(crate) work: Work,
}

/// The part of a plan that is not shown.
pub(crate) struct Work {
    pub(crate) record: Record,
    /// The exported objects, and the other claims that get data.
    pub(crate) objects: Vec<Value>,
    pub(crate) exported_claims: BTreeSet<String>,
    pub(crate) located: Located,
    /// The readers for `copies`, `settings` and `unclaimed` of `located`.
    pub(crate) copies: Vec<Tree>,
    pub(crate) settings: Vec<Tree>,
    unclaimed: Vec<Tree>,
    pub(crate) is_admitted: bool,
}

/// Returns the name in the claim if the data is a single file.
pub(crate) fn file_name(copy: &DataCopy) -> Option<&str> {
    matches!(copy.source, DataSource::File(_)).then_some(&copy.sub_path)
}

impl Request<'_> {
    /// Checks everything. `earlier` is an attempt that was interrupted or rolled back.
    ///
    /// # Errors
    ///
    /// With all reasons against the migration.
    pub async fn plan(&self, earlier: Option<Record>) -> Result<Plan> {
        let version = self.target.version().await?;
        Error::check(checks::version(&version).into_iter().collect())?;
        if self.apply == Apply::Helm {
            Program::new("helm").args(["version"]).call("run `helm`").await?;
        }
        let parse = ["create", "--dry-run=client", "--validate=false", "-f", "-"];
        let mut objects = self
            .target
            .objects(&parse, &self.manifests, "match the objects with the cluster's API")
            .await?;
        objects.retain(|object| kind(object) != "Namespace");
        let mut kinds = BTreeMap::new();
        for object in &objects {
            *kinds.entry(kind(object).to_owned()).or_default() += 1;
        }
        let (inventory, is_first) = (self.source.inventory().await?, earlier.is_none());
        let work = self.open(objects, &inventory, earlier).await?;
        let logins = self.pull_secret.iter().flat_map(|secret| &secret.logins);
        let mut plan = Plan {
            source: self.source.kind(),
            version,
            creates_namespace: false,
            images: self.migration.images.iter().map(|image| image.remote.clone()).collect(),
            logins: logins.clone().map(|one| one.login.registry.clone()).collect(),
            data: Vec::new(),
            stops: inventory.running,
            kinds,
            notes: work.located.notes.clone(),
            work,
        };
        for registry in logins.filter(|one| one.expires).map(|one| &one.login.registry) {
            plan.notes.insert(format!(
                "the login for `{registry}` may expire; use `--pull-secret` for a lasting one"
            ));
        }
        if !plan.work.record.is_exposed {
            plan.notes.insert(
                "no port is open outside the cluster; use `--ingress` or `--publish`".to_owned(),
            );
        }
        let mut problems = plan.work.located.problems.clone();
        problems.extend(plan.work.left_behind().await?);
        for problem in plan.work.located.unclaimed.values() {
            if let Problem::LeftBehind { name, .. } = problem {
                plan.notes.insert(format!(
                    "`{name}` is empty and is not copied; if it has data after the stop, the \
                     migration is rolled back, unless you add `--leave-behind {name}`"
                ));
            }
        }
        let local = self.migration.images.iter().filter(|image| !image.remote.contains('/'));
        problems.extend(local.map(|image| Problem::NoRegistry { service: image.service.clone() }));
        problems.extend(self.check_target(&mut plan).await?);
        Error::check(problems)?;
        // The helpers of an earlier attempt count against quotas, so step 2 repeats this without them.
        if is_first && !plan.creates_namespace {
            plan.work.admit().await?;
            plan.work.is_admitted = true;
        }
        Ok(plan)
    }

    pub(crate) fn locate(&self, objects: &[Value], inventory: &Inventory) -> Located {
        let volumes = objects.iter().filter_map(pod_spec).flat_map(|spec| items(&spec["volumes"]));
        let host_paths = &volumes
            .filter_map(|one| one["hostPath"]["path"].as_str().map(PathBuf::from))
            .collect();
        let wanted = Wanted {
            project: self.project,
            data: &self.migration.data,
            host_paths,
            leave_behind: self.leave_behind,
        };
        wanted.locate(inventory, &|path: &Path| path.try_exists().unwrap_or(true))
    }

    /// Finds the data, and mounts it in helper containers.
    async fn open(
        &self,
        mut objects: Vec<Value>,
        inventory: &Inventory,
        earlier: Option<Record>,
    ) -> Result<Work> {
        let located = self.locate(&objects, inventory);
        let copies = located
            .copies
            .iter()
            .map(|(name, copy, place)| (format!("`{name}`"), place, file_name(copy)));
        // The others can be files or folders.
        let others = located.settings.values().chain(located.unclaimed.keys());
        let all: Vec<_> = copies
            .chain(others.map(|place| (format!("`{}`", place.storage), place, Some("data"))))
            .collect();
        let folder = |index| format!("/from/{index}");
        let mounts = all.iter().enumerate().map(|(index, (_, place, file))| {
            (
                (*place).clone(),
                file.map_or(folder(index), |file| format!("{}/{file}", folder(index))),
            )
        });
        let shells = self.source.open(&mounts.collect::<Vec<_>>()).await?;
        let trees = all.into_iter().zip(shells).enumerate();
        let mut copies: Vec<Tree> = trees
            .map(|(index, ((name, _, file), shell))| Tree::new(shell, name, folder(index), file))
            .collect();
        let mut settings = copies.split_off(located.copies.len());
        let unclaimed = settings.split_off(located.settings.len());

        let mut record = self.record(&objects, earlier);
        let volumes = located
            .copies
            .iter()
            .map(|(_, _, place)| place)
            .filter(|place| inventory.volumes.contains(place));
        record.source_volumes = volumes.map(|place| place.storage.to_string()).collect();
        let exported_claims: BTreeSet<String> =
            of_kind(&objects, CLAIM).map(|one| name(one).to_owned()).collect();
        for (_, copy, _) in &located.copies {
            if !of_kind(&objects, CLAIM).any(|claim| name(claim) == copy.claim) {
                objects.push(copy.manifest.clone());
            }
        }
        Ok(Work {
            record,
            objects,
            exported_claims,
            located,
            copies,
            settings,
            unclaimed,
            is_admitted: false,
        })
    }

    fn record(&self, objects: &[Value], earlier: Option<Record>) -> Record {
        let workloads = objects.iter().filter(|one| WORKLOADS.contains(&kind(one)));
        let active = objects.iter().filter(|one| pod_spec(one).is_some() || objects::is_route(one));
        let new = Record {
            id: format!("{:016x}", rand::random::<u64>()),
            phase: Phase::Preparing,
            project: self.project.name.clone(),
            source: self.source.kind(),
            target: self.target.clone(),
            apply: self.apply.clone(),
            instance: active
                .clone()
                .next()
                .map(|one| label(one, "instance"))
                .unwrap_or_default()
                .to_owned(),
            workloads: workloads.map(|one| label(one, "name").to_owned()).collect(),
            kinds: active.map(|one| kind(one).to_lowercase()).collect(),
            is_exposed: objects.iter().any(objects::accepts_external_traffic),
            claims: BTreeMap::new(),
            source_volumes: BTreeSet::new(),
            snapshot: Value::Null,
            last_start: String::new(),
            stopped_at: 0,
            applied_at: 0,
            ready_at: 0,
            may_be_live: false,
        };
        match earlier {
            Some(Record { id, phase, snapshot, stopped_at, .. }) => {
                Record { id, phase, snapshot, stopped_at, ..new }
            }
            None => new,
        }
    }

    async fn check_target(&self, plan: &mut Plan) -> Result<Vec<Problem>> {
        let (target, mut problems) = (&self.target, Vec::new());
        let namespace = target.get_if_allowed(&format!("namespace/{}", target.namespace)).await?;
        plan.creates_namespace = namespace.as_ref().is_some_and(Vec::is_empty);
        let (level, has_data) = (self.migration.security_level, !plan.work.copies.is_empty());
        problems.extend(
            namespace.iter().flatten().filter_map(|one| checks::pod_security(one, level, has_data)),
        );
        let mut present = Vec::new();
        if !plan.creates_namespace {
            problems.extend(self.conflicts(&plan.work).await?);
            present = target.get("pvc,pod", "").await?;
        }
        let Work { record, objects, located, copies, .. } = &plan.work;
        for ((name, copy, place), tree) in located.copies.iter().zip(copies) {
            let find = |all| of_kind(all, CLAIM).find(|one| objects::name(one) == copy.claim);
            match find(&present)
                .map(|claim| checks::claim(claim, &present, &record.id, &target.command_line()))
            {
                Some(Err(problem)) => problems.push(problem),
                Some(Ok(access)) => drop(plan.notes.insert(match access {
                    Access::Own => format!(
                        "claim `{}` is from an earlier attempt, and anything in it that differs from `{name}` is replaced or deleted",
                        copy.claim
                    ),
                    Access::IfEmpty => {
                        format!("claim `{}` exists, and is only used if it is empty", copy.claim)
                    }
                })),
                None => {}
            }
            let (claim, bytes) = (find(&present).unwrap_or(&copy.manifest), tree.size().await?);
            problems.extend(checks::size(claim, bytes));
            let claim_size = text(objects::claim_size(claim)).to_owned();
            plan.data.push(PlannedCopy {
                name: name.clone(),
                host: place.host.clone(),
                bytes,
                claim: copy.claim.clone(),
                claim_size,
            });
        }
        for (class, users) in [("storage", CLAIM), ("ingress", "Ingress")] {
            let new = of_kind(objects, users)
                .filter(|one| !of_kind(&present, users).any(|old| name(old) == name(one)));
            let mut wanted: BTreeSet<_> =
                new.map(|one| one["spec"][format!("{class}ClassName")].as_str()).collect();
            // Such a claim has a volume of its own.
            wanted.remove(&Some(""));
            if !wanted.is_empty()
                && let Some(classes) = target.get_if_allowed(&format!("{class}class")).await?
            {
                problems.extend(
                    wanted.into_iter().filter_map(|one| checks::class(class, one, &classes).err()),
                );
            }
        }
        problems.extend(self.check_expected(plan).await?);
        Ok(problems)
    }

    /// Returns the objects that the apply would overwrite, or that a rollback would delete.
    pub(crate) async fn conflicts(
        &self,
        Work { record, objects, .. }: &Work,
    ) -> Result<Vec<Problem>> {
        let secret = self.pull_secret.iter().map(|secret| secret.object(&record.instance));
        let mut all =
            admission::existing(&self.target, &secret.chain(objects.clone()).collect::<Vec<_>>())
                .await?;
        let labelled = format!("app.kubernetes.io/instance={}", record.instance);
        all.extend(
            self.target.get("deployment,statefulset,daemonset,job,cronjob", &labelled).await?,
        );
        all.sort_by(|a, b| (kind(a), name(a)).cmp(&(kind(b), name(b))));
        Ok(all
            .iter()
            .filter_map(|object| {
                checks::existing(object, &record.instance, self.apply == Apply::Helm)
            })
            .collect())
    }

    async fn check_expected(&self, plan: &mut Plan) -> Result<Vec<Problem>> {
        let objects = &plan.work.objects;
        let mut created: BTreeSet<String> =
            objects.iter().map(|one| format!("{}/{}", kind(one), name(one))).collect();
        created.extend(self.pull_secret.iter().map(|secret| format!("Secret/{}", secret.name)));
        let mut problems = Vec::new();
        for object in self.migration.expected.iter().filter(|one| !created.contains(*one)) {
            let (target, what) = match object.split('/').collect::<Vec<_>>()[..] {
                [kind, namespace, name] => (
                    Kubectl { namespace: namespace.to_owned(), ..self.target.clone() },
                    format!("{kind}/{name}"),
                ),
                _ => (self.target.clone(), object.clone()),
            };
            if target.get_if_allowed(&what).await?.is_none_or(|found| !found.is_empty()) {
                continue;
            }
            // cert-manager can only create a certificate after the apply.
            let mut certificates = objects.iter().flat_map(|one| items(&one["spec"]["tls"]));
            if certificates
                .any(|tls| object.strip_prefix("Secret/") == Some(text(&tls["secretName"])))
            {
                plan.notes.insert(format!(
                    "HTTPS needs a certificate in `{object}`, which does not exist yet"
                ));
            } else {
                problems.push(Problem::Expected { object: object.clone() });
            }
        }
        Ok(problems)
    }
}

impl Work {
    pub(crate) async fn admit(&self) -> Result<()> {
        admission::check(&self.record.target, &self.objects, |claim| {
            self.exported_claims.contains(claim)
        })
        .await
    }

    /// Returns a problem for each mount that has data, but no claim.
    pub(crate) async fn left_behind(&self) -> Result<Vec<Problem>> {
        let mut problems = Vec::new();
        for (problem, tree) in self.located.unclaimed.values().zip(&self.unclaimed) {
            problems.extend(tree.has_files().await?.then(|| problem.clone()));
        }
        Ok(problems)
    }
}
