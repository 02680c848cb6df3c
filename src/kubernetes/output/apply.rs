//! `apply.sh`, which applies manifests or a Kustomize tree, and deletes the objects of removed services.

use super::node_guard::NodeGuard;
use crate::choices::UNKNOWN_CLAIM;
use crate::{File, Objects, Options, names};

/// A client-side apply copies each object into an annotation of at most 256 KiB, and `--prune` depends on that copy.
const SCRIPT: &str = r#"#!/bin/sh
# usage: sh apply.sh @USAGE@[--context NAME] [--namespace NAME]
# Applies this export, and deletes the workloads and Services that are no longer part of it.
# Never deletes claims, Secrets or ConfigMaps.
set -eu
@SETUP@
applied=$(kubectl "$@" apply --server-side --force-conflicts @SOURCE@ -o name)
echo "$applied"
# Objects with an owner, such as the runs of a CronJob, belong to their controller.
existing=$(kubectl "$@" get @KINDS@ \
  -l app.kubernetes.io/instance=@INSTANCE@,app.kubernetes.io/managed-by=muster \
  -o go-template='{{range .items}}{{if not .metadata.ownerReferences}}{{.kind}}/{{.metadata.name}} {{end}}{{end}}')
for object in $existing; do
  echo "$applied" | grep -qix "${object%/*}\(\..*\)\{0,1\}/${object#*/}" || kubectl "$@" delete "$object"
done
"#;

/// Stops the script if it would take over objects of another app. Other tools may provide Secrets and ConfigMaps.
const OWNER_GUARD: &str = r#"
owners=$(kubectl "$@" get @SOURCE@ --ignore-not-found --no-headers \
  -o 'custom-columns=KIND:.kind,NAME:.metadata.name,OWNER:.metadata.labels.app\.kubernetes\.io/instance')
echo "$owners" | while read -r kind name owner; do
  case $kind/$owner in / | */@INSTANCE@ | Namespace/* | 'Secret/<none>' | 'ConfigMap/<none>') continue ;; esac
  echo "error: $kind $name exists and does not belong to this project. Use another namespace;" \
    "to take it over, give it the label app.kubernetes.io/instance=@INSTANCE@" >&2
  exit 1
done"#;

/// Stops the script if the project's data is in claims from an export into another folder.
const CLAIM_GUARD: &str = r#"
claims=$(kubectl "$@" get pvc -l app.kubernetes.io/instance=@INSTANCE@ -o 'jsonpath={.items[*].metadata.name}')
for claim in $claims; do
  echo "$claim" | grep -Eq '@KNOWN@' || kubectl "$@" get pvc @WANTED@ >/dev/null || {
    printf 'error: @MESSAGE@\n' "$claim" >&2
    exit 1
  }
done"#;

const SECRETS_FIRST: &str = r#"
# Secrets come before workloads, or a new pod could start with an old value.
for path in "$folder/00-namespace.yaml" "$folder/secrets"; do
  [ ! -e "$path" ] || kubectl "$@" apply --server-side --force-conflicts -f "$path" >/dev/null
done"#;

pub(crate) fn script(
    project: &str,
    objects: &Objects,
    options: &Options,
    node_guard: &NodeGuard,
    is_tree: bool,
) -> File {
    let mut kinds =
        vec!["deployment,statefulset,daemonset,cronjob,job,service,ingress,networkpolicy,hpa,pdb"];
    kinds.extend(options.gateway.as_ref().map(|_| "httproute"));
    kinds.extend(options.vpa.map(|_| "vpa"));
    let (usage, setup, source) = match is_tree {
        true => (
            "base|overlays/NAME ",
            "folder=$(dirname \"$0\")/${1:?name the base or an overlay}\nshift",
            "-k \"$folder\"",
        ),
        false => ("", "folder=$(dirname \"$0\")", "-R -f \"$folder\""),
    };
    let namespace =
        options.namespace.as_ref().map(|name| format!("\nset -- --namespace {name} \"$@\""));
    let wanted: Vec<&str> = objects.migration.data.iter().map(|copy| copy.claim.as_str()).collect();
    let guard = if wanted.is_empty() { "" } else { CLAIM_GUARD };
    // Kustomize sorts the objects itself.
    let secrets =
        if is_tree || objects.choices.secret_digests.is_empty() { "" } else { SECRETS_FIRST };
    let text = SCRIPT
        .replace("@USAGE@", usage)
        .replace(
            "@SETUP@",
            &format!(
                "{setup}{}{OWNER_GUARD}{guard}{}{secrets}",
                namespace.unwrap_or_default(),
                node_guard.script()
            ),
        )
        .replace("@KNOWN@", &objects.choices.claim_pattern())
        .replace("@WANTED@", &wanted.join(" "))
        .replace("@MESSAGE@", UNKNOWN_CLAIM)
        .replace("@SOURCE@", source)
        .replace("@KINDS@", &kinds.join(","))
        .replace("@INSTANCE@", &names::label(project));
    File { path: "apply.sh".to_owned(), text }
}
