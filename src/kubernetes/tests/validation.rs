//! The validator, on arbitrary manifests.

use super::super::validate;

/// A Deployment with something in its container and in its pod.
fn deployment(container: &str, pod: &str) -> String {
    format!(
        "apiVersion: apps/v1\nkind: Deployment\nmetadata: {{name: web}}\nspec:\n  selector: \
         {{matchLabels: {{a: b}}}}\n  template:\n    metadata: {{labels: {{a: b}}}}\n    spec:\n      \
         containers: [{{name: web, image: x{container}}}]\n{pod}"
    )
}

#[track_caller]
fn check(text: &str, expected: &str) {
    let found = validate(&[("a.yaml".to_owned(), text.to_owned())]);
    let messages: Vec<&str> = found.iter().map(|finding| finding.message.as_str()).collect();
    if expected.is_empty() {
        assert_eq!(messages, [""; 0], "{text}");
    } else {
        assert!(messages.iter().any(|word| word.contains(expected)), "{messages:?}\n{text}");
    }
}

#[test]
fn pods_are_validated() {
    let container = |keys: &str, expected: &str| check(&deployment(keys, ""), expected);
    let pod = |keys: &str, expected: &str| check(&deployment("", keys), expected);
    check(&deployment("", ""), "");
    container(", env: [{name: A, value: 1}]", "not a string: quote it");
    container(", env: [{name: A, value: a}, {name: A, value: b}]", "set twice");
    container(", env: [{name: A, value: $(B)}]", "uses `$(B)`");
    container(", env: [{name: A, value: $$(B)}]", "");
    container(", volumeMounts: [{name: v, mountPath: /a}]", "no volume `v`");
    container(", resources: {requests: {cpu: 2}, limits: {cpu: 1}}", "request for `cpu` exceeds");
    container(", resources: {limits: {memory: 1gb}}", "not a valid amount");
    container(", ports: [{containerPort: 80, name: a-name-much-too-long}]", "15 characters");
    container(", securityContext: {capabilities: {add: [CAP_KILL]}}", "without `CAP_`");
    container(", livenessProbe: {periodSeconds: 3}", "exactly one of");
    pod("      restartPolicy: Never\n", "restart policy `Never`");
    pod("      volumes: [{name: v, secret: {secretName: s}}]\n", "no Secret `s`");
    pod("      volumes: [{name: v, emptyDir: {}}, {name: v, emptyDir: {}}]\n", "two volumes");
    check(&deployment("", "").replace("labels: {a: b}", "labels: {a: c}"), "lack the label `a`");
}

#[test]
fn objects_and_cross_references_are_validated() {
    let head = |kind: &str, rest: &str| {
        format!("apiVersion: v1\nkind: {kind}\nmetadata: {{name: a}}\n{rest}")
    };
    check(&head("Service", "spec: {selector: {a: b}, ports: [{port: 80}]}"), "matches no pods");
    check(&head("Service", "spec: {ports: []}"), "must have a port");
    check(&head("Service", "spec: {ports: [{port: 1}, {port: 2}]}"), "each port needs a name");
    check(&head("Secret", "data: {a: '###'}"), "not in base64");
    check(&head("ConfigMap", "data: {a/b: x}"), "not a valid key of a ConfigMap");
    check(&head("PersistentVolumeClaim", "spec: {}"), "storage size");
    check(
        "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: A_b}",
        "not a valid name for this kind",
    );
    check("a: [", "not valid YAML");
    check("not: an object", "");
    let two = format!("{}\n---\n{0}", deployment("", ""));
    check(&two, "`a.yaml` has the same object");
    let scaled = deployment("", "")
        + "---\napiVersion: autoscaling/v2\nkind: HorizontalPodAutoscaler\n\
        metadata: {name: web}\nspec: {maxReplicas: 3, scaleTargetRef: {kind: Deployment, name: web}, metrics: \
        [{resource: {name: cpu, target: {averageUtilization: 80}}}]}\n";
    check(&scaled, "requests no `cpu`");
    let budget = deployment("", "")
        .replace("spec:\n  selector", "spec:\n  replicas: 2\n  selector")
        + "---\napiVersion: policy/v1\nkind: PodDisruptionBudget\nmetadata: {name: web}\nspec: {minAvailable: 2, \
        selector: {matchLabels: {a: b}}}\n";
    check(&budget, "allows no disruption");
}

#[test]
fn routes_requests_and_sub_paths_are_validated() {
    let route = |rest: &str| {
        let head =
            "apiVersion: gateway.networking.k8s.io/v1\nkind: HTTPRoute\nmetadata: {name: a}\n";
        format!("{head}spec: {rest}")
    };
    check(&route("{rules: []}"), "has no Gateway");
    let parent = "{parentRefs: [{name: g}], rules: [{backendRefs: [{name: s, port: 80}]}]}";
    check(&route(parent), "no Service `s`");
    let service =
        "---\napiVersion: v1\nkind: Service\nmetadata: {name: s}\nspec: {ports: [{port: 81}]}\n";
    check(&format!("{}\n{service}", route(parent)), "has no such port");
    check(&format!("{}\n{}", route(parent), service.replace("81", "80")), "");

    let vpa = |policy: &str| {
        format!(
            "{}---\napiVersion: autoscaling.k8s.io/v1\nkind: VerticalPodAutoscaler\nmetadata: {{name: web}}\n\
             spec: {{targetRef: {{kind: Deployment, name: web}}, resourcePolicy: {{containerPolicies: \
             [{policy}]}}}}\n",
            deployment(", resources: {requests: {cpu: 1}}", "")
        )
    };
    check(&vpa("{containerName: '*'}"), "");
    check(&vpa("{containerName: other}"), "no container `other`");
    check(
        &vpa("").replace("targetRef: {kind: Deployment", "targetRef: {kind: DaemonSet"),
        "no DaemonSet",
    );
    let scaler = "---\napiVersion: autoscaling/v2\nkind: HorizontalPodAutoscaler\nmetadata: {name: web}\nspec: \
        {maxReplicas: 3, scaleTargetRef: {kind: Deployment, name: web}, metrics: [{resource: {name: cpu, target: \
        {averageUtilization: 80}}}]}\n";
    check(&format!("{}{scaler}", vpa("{containerName: web}")), "undo each other");
    let of_memory = vpa("{containerName: web, controlledResources: [memory]}");
    check(&format!("{of_memory}{scaler}"), "");

    let mounts = ", volumeMounts: [{name: v, mountPath: /a, subPath: key}]";
    let files = deployment(mounts, "      volumes: [{name: v, configMap: {name: c}}]\n");
    let config = |key: &str| {
        format!("---\napiVersion: v1\nkind: ConfigMap\nmetadata: {{name: c}}\ndata: {{{key}: x}}\n")
    };
    check(&format!("{files}{}", config("key")), "");
    check(&format!("{files}{}", config("other")), "has no key `key`");
}
