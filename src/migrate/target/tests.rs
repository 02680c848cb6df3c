//! The decisions about a target.

use serde_json::{Value, json};

use super::checks::{self, Access};
use super::objects::{self, HELPER_LABEL, OWNER_ANNOTATION};
use super::pull_secret::registries;
use super::readiness::{Readiness, addresses};
use crate::error::Problem;
use muster_kubernetes::COPIED_ANNOTATION;

fn workload(kind: &str, name: &str, claims: &[&str]) -> Value {
    let volumes: Value =
        claims.iter().map(|claim| json!({"persistentVolumeClaim": {"claimName": claim}})).collect();
    let labels = json!({"app.kubernetes.io/name": name, "app.kubernetes.io/instance": "shop"});
    let resources = json!({"requests": {"cpu": "100m"}, "limits": {"memory": "1Gi"}});
    let spec = json!({"volumes": volumes, "nodeSelector": {name: "yes"}, "containers": [{"resources": resources}]});
    json!({
        "apiVersion": "apps/v1",
        "kind": kind,
        "metadata": {"name": name, "generation": 1, "labels": labels},
        "spec": {"replicas": 3, "template": {"spec": spec}},
    })
}

#[test]
fn claim_is_only_overwritten_by_its_migration_before_it_is_used() {
    let check = |annotations: Value, labels: Value| {
        let spec = &workload("", "", &["data"])["spec"]["template"]["spec"];
        let pod = json!({"kind": "Pod", "metadata": {"labels": labels}, "spec": spec});
        checks::claim(
            &json!({"metadata": {"name": "data", "annotations": annotations}}),
            &[pod],
            "1",
            "",
        )
    };
    let helper = || json!({HELPER_LABEL: "shop"});
    assert_eq!(check(json!({OWNER_ANNOTATION: "1"}), helper()), Ok(Access::Own));
    assert_eq!(check(json!({OWNER_ANNOTATION: "2"}), helper()), Ok(Access::IfEmpty));
    assert_eq!(check(json!({}), helper()), Ok(Access::IfEmpty));
    let applied = json!({OWNER_ANNOTATION: "1", muster_kubernetes::APPLIED_ANNOTATION: "true"});
    assert_eq!(check(applied, helper()), Ok(Access::IfEmpty));
    let live = check(json!({OWNER_ANNOTATION: "1", COPIED_ANNOTATION: ""}), helper());
    assert!(matches!(live, Err(Problem::ClaimLive { .. })));
    let mounted = check(json!({OWNER_ANNOTATION: "1"}), json!({}));
    assert!(matches!(mounted, Err(Problem::ClaimInUse { .. })));
}

#[test]
fn existing_workloads_and_objects_of_other_projects_are_refused() {
    let deployment = workload("Deployment", "db", &[]);
    let service = json!({"kind": "Service", "metadata": deployment["metadata"]});
    assert!(checks::existing(&deployment, "shop", false).is_some());
    assert!(checks::existing(&service, "shop", false).is_none());
    assert!(checks::existing(&service, "blog", false).is_some());
}

#[test]
fn unsuitable_cluster_is_refused() {
    assert!(checks::version("v1.28.9-eks-1").is_some());
    assert!(checks::version("v1.29.0+k3s1").is_none());
    let classes = [json!({"metadata": {"name": "fast"}})];
    assert_eq!(checks::class("storage", Some("fast"), &classes), Ok("fast"));
    assert!(checks::class("storage", None, &classes).is_err());
    let strict =
        json!({"metadata": {"labels": {"pod-security.kubernetes.io/enforce": "restricted"}}});
    assert!(checks::pod_security(&strict, "restricted", false).is_none());
    assert!(checks::pod_security(&strict, "restricted", true).is_some());
    assert!(checks::pod_security(&json!({}), "privileged", true).is_none());
}

#[test]
fn quota_must_have_room_for_all_replicas() {
    let cases = [
        ("requests.cpu", "300m", "0", true),
        ("cpu", "1", "701m", false),
        ("limits.memory", "2Gi", "0", false),
        ("pods", "4", "2", false),
        ("count/deployments.apps", "1", "1", false),
        ("services", "0", "1", true),
    ];
    for (resource, hard, used, fits) in cases {
        let quota =
            json!({"spec": {"hard": {resource: hard}}, "status": {"used": {resource: used}}});
        let problems = checks::quotas(&[quota], &[workload("Deployment", "db", &[])]);
        assert_eq!(problems.is_empty(), fits, "{resource}");
    }
}

#[test]
fn claims_that_pods_share_get_one_helper_on_a_node_for_all() {
    let mut set = workload("StatefulSet", "kv", &[]);
    set["spec"]["volumeClaimTemplates"] = json!([{"metadata": {"name": "d"}}]);
    let all =
        [workload("Deployment", "x", &["a", "new"]), workload("Job", "y", &["new", "b"]), set];
    let groups = objects::groups(&all, &["a", "b", "d-kv-0", "d-kv-1"].into());
    let selector = |group: &objects::Group<'_>| {
        json!([group.claims, group.receiver("shop", false)["spec"]["nodeSelector"]])
    };
    let expected = json!([
        [["a", "b"], {"x": "yes", "y": "yes"}],
        [["d-kv-0"], {"kv": "yes"}],
        [["d-kv-1"], {"kv": "yes"}],
    ]);
    assert_eq!(groups.iter().map(selector).collect::<Value>(), expected);
}

#[test]
fn workload_is_ready_with_all_replicas_or_a_completed_job() {
    let condition = |name: &str| json!({"conditions": [{"type": name, "status": "True"}]});
    let cases = [
        ("Deployment", json!({"observedGeneration": 1, "readyReplicas": 3}), ""),
        ("Deployment", json!({"observedGeneration": 1, "readyReplicas": 2}), "`a` (has no pod)"),
        ("DaemonSet", json!({"observedGeneration": 1}), "`a` (has no pod)"),
        ("Job", condition("Complete"), ""),
        ("Job", condition("Failed"), "`a` (failed)"),
        ("Service", json!({}), "`a` (missing)"),
    ];
    for (kind, status, expected) in cases {
        let mut object = workload(kind, "a", &[]);
        object["status"] = status;
        assert_eq!(Readiness::of(&["a".to_owned()].into(), &[object]).describe(), expected);
    }
}

#[test]
fn addresses_come_from_routes_and_load_balancers() {
    let rule = json!({"host": "a.test", "http": {"paths": [{"path": "/x"}]}});
    let ingress = json!({"spec": {"rules": [rule], "tls": [{"hosts": ["a.test"]}]}});
    let status = json!({"loadBalancer": {"ingress": [{"ip": "192.0.2.1"}]}});
    let service = json!({"spec": {"ports": [{"port": 80, "nodePort": 30001}]}, "status": status});
    assert_eq!(
        json!(addresses(&[ingress, service])[""]),
        json!(["192.0.2.1:80", "https://a.test/x"])
    );
}

#[test]
fn official_images_need_no_login() {
    let images = ["postgres:15", "docker.io/library/redis", "ghcr.io/a/b:1"].map(String::from);
    assert_eq!(registries(&images), ["ghcr.io"].into());
    assert_eq!(registries(&["team/app".to_owned()]), [muster_model::DOCKER_HUB].into());
}

#[test]
fn job_without_replicas_is_not_awaited() {
    let mut job = workload("Job", "a", &[]);
    job["spec"]["parallelism"] = json!(0);
    assert_eq!(Readiness::of(&["a".to_owned()].into(), &[job]).describe(), "");
}
