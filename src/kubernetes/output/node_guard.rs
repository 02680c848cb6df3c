//! Refuses an apply if pods that must share a node have claims on different nodes. It would replace running pods with
//! pending ones.
//!
//! A volume counts as pinned if its node affinity requires a single value for a label, such as a host name or zone.

use crate::Objects;

/// The arguments are the claims and the label.
const MESSAGE: &str = "the pods with the claims %s must share a node, but their volumes differ in %s. Mount them in \
    separate services, or move the data to one node";

const SCRIPT: &str = r#"
same_node() { # CLAIMS KUBECTL_OPTIONS...
  names=$1; shift
  volumes=$(for name in $names; do kubectl "$@" get pvc "$name" --ignore-not-found -o 'jsonpath={.spec.volumeName} ' || exit; done)
  pins=$(for volume in $volumes; do
    kubectl "$@" get pv "$volume" -o go-template='{{with .spec.nodeAffinity}}{{if eq (len .required.nodeSelectorTerms) 1}}
      {{- range (index .required.nodeSelectorTerms 0).matchExpressions}}{{if eq .operator "In"}}{{if eq (len .values) 1}}
      {{- println .key (index .values 0)}}{{end}}{{end}}{{end}}{{end}}{{end}}' ||
      echo "warning: cannot check which node has the volume $volume" >&2
  done)
  label=$(echo "$pins" | sort -u | cut -d ' ' -f 1 | uniq -d | head -n 1)
  [ -z "$label" ] || { printf 'error: @MESSAGE@\n' "$names" "$label" >&2; exit 1; }
}"#;

/// A forbidden `lookup` is fatal, so volumes are only read if their claims are mounted on several nodes.
const TEMPLATE: &str = r#"{{- /* Refuses claims that need one node but are on several. Delete this file to skip the check. */}}
{{- range $claims := list @GROUPS@ }}
{{- $nodes := dict }}{{ $mounted := dict }}{{ $pins := dict }}
{{- range $pod := (lookup "v1" "Pod" $.Release.Namespace "").items }}{{ range .spec.volumes }}
{{- $claim := dig "persistentVolumeClaim" "claimName" "" . }}
{{- if and (eq $pod.status.phase "Running") (has $claim (splitList " " $claims)) }}
{{- $_ := set $nodes $pod.spec.nodeName true }}{{ $_ = set $mounted $claim true }}
{{- end }}{{ end }}{{ end }}
{{- if gt (len $nodes) 1 }}{{ range keys $mounted }}
{{- $volume := lookup "v1" "PersistentVolume" "" (lookup "v1" "PersistentVolumeClaim" $.Release.Namespace .).spec.volumeName }}
{{- $terms := dig "spec" "nodeAffinity" "required" "nodeSelectorTerms" (list) $volume }}
{{- if eq (len $terms) 1 }}{{ range (first $terms).matchExpressions }}
{{- if eq .operator "In" }}{{ if eq (len .values) 1 }}
{{- if ne (dig .key (first .values) $pins) (first .values) }}{{ fail (printf "@MESSAGE@" $claims .key) }}{{ end }}
{{- $_ := set $pins .key (first .values) }}
{{- end }}{{ end }}{{ end }}{{ end }}{{ end }}{{ end }}
{{- end }}
"#;

/// The check in `apply.sh`.
#[derive(Default)]
pub(crate) struct NodeGuard {
    calls: Vec<String>,
}

impl NodeGuard {
    /// Adds the claims of the manifests, or of one folder of a Kustomize tree.
    pub(crate) fn add(&mut self, folder: Option<&str>, objects: &Objects) {
        for claims in &objects.colocated_claims {
            let call = format!("same_node '{}' \"$@\"", claims.join(" "));
            self.calls.push(match folder {
                Some(folder) => format!("case ${{folder%/}} in */{folder}) {call} ;; esac"),
                None => call,
            });
        }
    }

    pub(super) fn script(&self) -> String {
        if self.calls.is_empty() {
            return String::new();
        }
        format!("{}\n{}", SCRIPT.replace("@MESSAGE@", MESSAGE), self.calls.join("\n"))
    }
}

/// The check as a template of a chart, if it needs one.
pub(super) fn template(objects: &Objects) -> Option<String> {
    let groups: Vec<String> =
        objects.colocated_claims.iter().map(|claims| format!("\"{}\"", claims.join(" "))).collect();
    (!groups.is_empty())
        .then(|| TEMPLATE.replace("@GROUPS@", &groups.join(" ")).replace("@MESSAGE@", MESSAGE))
}
