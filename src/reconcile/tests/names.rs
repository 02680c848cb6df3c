//! Names of containers.

use super::*;
use muster_model::Replicas;

/// Returns a running container of replica 1 with this name.
fn named(generation: u64, name: &str) -> Container {
    Container { name: name.to_owned(), ..container(1, generation, RUNNING) }
}

#[test]
fn container_from_an_older_version_is_renamed() {
    let mut bench = Harness::new(&[assignment(1, 4)]);
    let old = named(4, "shop-web-1.4");
    let renamed = bench.observe(std::slice::from_ref(&old));
    assert_eq!(describe(&renamed), ["rename c1.4 to shop-web-1"]);
    assert_eq!(describe(&bench.step()), NOTHING, "it is under way");
    bench.finish(renamed[0].0, Ok(()));
    assert_eq!(describe(&bench.observe(&[named(4, "shop-web-1")])), NOTHING);
    assert!(bench.status().ready);
}

#[test]
fn name_conflict_is_retried() {
    let mut bench = Harness::new(&[assignment(1, 1)]);
    let unique = named(1, "shop-web-1.1");
    let first = bench.observe(std::slice::from_ref(&unique));
    bench.finish(first[0].0, Err("the name is in use"));
    assert_eq!(describe(&bench.step()), NOTHING);
    assert!(bench.status().ready, "it serves with its unique name");
    bench.wait(200);
    assert_eq!(describe(&bench.step()), ["rename c1.1 to shop-web-1"]);
}

#[test]
fn successor_takes_the_name_of_a_stopping_container() {
    let old = Assignment { outgoing: true, ..assignment(1, 1) };
    let mut bench = Harness::new(&[old, assignment(1, 2)]);
    let starting = Container { health: Health::Starting, ..named(2, "shop-web-1.2") };
    let containers = [named(1, "shop-web-1"), starting];
    assert_eq!(describe(&bench.observe(&containers)), NOTHING, "the old one still serves");
    bench.want(&[assignment(1, 2)]);
    assert_eq!(describe(&bench.step()), ["rename c1.1 to shop-web-1.1"]);
    let containers = [named(1, "shop-web-1.1"), named(2, "shop-web-1.2")];
    assert_eq!(describe(&bench.observe(&containers)), ["rename c1.2 to shop-web-1"]);
}

#[test]
fn ready_successor_keeps_the_name_until_it_exits() {
    let old = Assignment { outgoing: true, ..assignment(1, 1) };
    let mut bench = Harness::new(&[old, assignment(1, 2)]);
    bench.deployment.restart = RestartPolicy::Never;
    let mut check = |names: [&str; 2], state: ContainerState, expected: &[&str]| {
        let start = bench.observe(&[named(1, names[0]), Container { state, ..named(2, names[1]) }]);
        assert_eq!(describe(&start), expected, "{names:?}");
        for (operation, _) in start {
            bench.finish(operation, Ok(()));
        }
    };
    let (usual, first, second) = ("shop-web-1", "shop-web-1.1", "shop-web-1.2");
    // The first look only notes the new container.
    check([usual, second], ContainerState::Changing, &[]);
    check([usual, second], RUNNING, &["rename c1.1 to shop-web-1.1"]);
    check([first, second], RUNNING, &["rename c1.2 to shop-web-1"]);
    check([first, usual], RUNNING, &[]);
    check([first, usual], EXITED, &["rename c1.2 to shop-web-1.2"]);
    check([first, second], EXITED, &["rename c1.1 to shop-web-1"]);
}

#[test]
fn new_container_gets_a_free_name_immediately() {
    let mut bench = Harness::new(&[assignment(1, 1)]);
    let usual = |operations: &[(OperationId, Operation)]| {
        let run = operations.iter().find_map(|(_, operation)| match operation {
            Operation::Run(run) => Some(run.usual_name.clone()),
            _ => None,
        });
        run.unwrap_or_else(|| panic!("{:?}", describe(operations)))
    };
    assert_eq!(usual(&bench.observe(&[])).as_deref(), Some("shop-web-1"));
    let old = Assignment { outgoing: true, ..assignment(1, 1) };
    let mut bench = Harness::new(&[old, assignment(1, 2)]);
    assert_eq!(usual(&bench.observe(&[named(1, "shop-web-1.1")])), None, "it comes later");
}

#[test]
fn two_replicas_swap_their_names() {
    let mut bench = Harness::new(&[assignment(1, 1), assignment(2, 1)]);
    let second = |name: &str| Container { name: name.to_owned(), ..container(2, 1, RUNNING) };
    let containers = [named(1, "shop-web-2"), second("shop-web-1")];
    let both = ["rename c1.1 to shop-web-1.1", "rename c2.1 to shop-web-2.1"];
    let start = bench.observe(&containers);
    assert_eq!(describe(&start), both);
    for (operation, _) in start {
        bench.finish(operation, Ok(()));
    }
    let containers = [named(1, "shop-web-1.1"), second("shop-web-2.1")];
    let both = ["rename c1.1 to shop-web-1", "rename c2.1 to shop-web-2"];
    assert_eq!(describe(&bench.observe(&containers)), both);
}

#[test]
fn container_referenced_by_name_is_not_renamed() {
    let mut bench = Harness::new(&[assignment(1, 1), assignment(2, 1)]);
    let joins = Some("shop-web-1.1".to_owned());
    let containers = [named(1, "shop-web-1.1"), Container { joins, ..container(2, 1, RUNNING) }];
    assert_eq!(describe(&bench.observe(&containers)), NOTHING);
}

#[test]
fn container_name_applies_to_a_single_container() {
    let mut web = deployment("web", 1);
    web.container_name = Some("front".to_owned());
    assert_eq!(usual_name(&web, &replica(1), false), "front");
    assert_eq!(usual_name(&web, &replica(2), false), "shop-web-2");
    assert_eq!(usual_name(&web, &replica(7), true), "front", "of `muster run --name`");
    web.replicas = Replicas::Count(2);
    assert_eq!(usual_name(&web, &replica(1), false), "shop-web-1");
    web.container_name = None;
    assert_eq!(usual_name(&web, &replica(7), true), replica(7).one_off_name());
}
