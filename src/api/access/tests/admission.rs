//! Checks whose bodies are read, and who waits for whom. With `expect: 100-continue`, the server says when it starts to
//! read a body. Time is virtual, and only advances when the server has nothing left to do.

use super::*;
use crate::admission::{EXPENSIVE_MAX, PERSON_BYTES_MAX, SMALL_BODY_MAX, TOTAL_BYTES_MAX, Ticket};
use crate::server::PERSON_REQUESTS_MAX;

/// The status with which the server asks for the body.
const READS: Option<u16> = Some(100);

async fn with_role(role: Option<ProjectRole>) -> TestServer {
    let running = TestServer::new().await;
    running.backend.state().roles = role.map(|role| ("shop".into(), role)).into_iter().collect();
    running
}

/// Sends the head of a request, but no body.
async fn begin(server: &TestServer, who: (&str, Role), path: &str, size: usize) -> DuplexStream {
    let (mut ours, theirs) = tokio::io::duplex(64 * 1024);
    server.server.answer(Caller { name: who.0.to_owned(), ..caller(who.1) }, theirs);
    let head = format!(
        "POST {path} HTTP/1.1\r\nhost: x\r\nexpect: 100-continue\r\ncontent-length: {size}\r\n\r\n"
    );
    ours.write_all(head.as_bytes()).await.unwrap();
    ours
}

/// Returns the first status, or `None` if the request waits.
async fn status(stream: &mut DuplexStream) -> Option<u16> {
    let mut start = [0; 12];
    tokio::time::timeout(Duration::from_secs(1), stream.read_exact(&mut start))
        .await
        .ok()?
        .unwrap();
    String::from_utf8_lossy(&start[9..]).parse().ok()
}

#[tokio::test(start_paused = true)]
async fn body_is_not_read_without_a_role_that_needs_it() {
    let large = SMALL_BODY_MAX + 1;
    for (role, path, size, expected) in [
        (None, "/v1/plan", 2, Some(403)),
        (None, "/v1/submit", 2, Some(403)),
        (None, "/v1/logs", large, Some(403)),
        (None, "/v1/dashboard/link", large, Some(403)),
        (None, "/v1/dashboard/link", 2, READS),
        (Some(ProjectRole::Viewer), "/v1/submit", 2, Some(403)),
        (Some(ProjectRole::Viewer), "/v1/runs/start", large, Some(403)),
        (Some(ProjectRole::Viewer), "/v1/plan", large, READS),
        (Some(ProjectRole::Deployer), "/v1/submit", large, READS),
    ] {
        let running = with_role(role).await;
        let mut request = begin(&running, ("anna", Role::Member), path, size).await;
        assert_eq!(status(&mut request).await, expected, "{role:?}, {path}, {size}");
    }
}

#[tokio::test(start_paused = true)]
async fn large_bodies_wait_for_those_of_the_same_person_and_for_the_total() {
    let running = with_role(Some(ProjectRole::Deployer)).await;
    let plan = async |name: &str, role, size| begin(&running, (name, role), "/v1/plan", size).await;
    let mut first = plan("anna", Role::Member, PERSON_BYTES_MAX).await;
    assert_eq!(status(&mut first).await, READS);
    let mut second = plan("anna", Role::Member, PERSON_BYTES_MAX).await;
    assert_eq!(status(&mut second).await, None);
    let mut others = Vec::new();
    for n in 1..=TOTAL_BYTES_MAX / PERSON_BYTES_MAX {
        let mut request = plan(&format!("m{n}"), Role::Member, PERSON_BYTES_MAX).await;
        assert_eq!(status(&mut request).await, READS.filter(|_| others.len() < 3), "{n}");
        others.push(request);
    }
    assert_eq!(status(&mut plan("ben", Role::Member, SMALL_BODY_MAX).await).await, READS);
    assert_eq!(status(&mut plan("olga", Role::Operator, PERSON_BYTES_MAX).await).await, READS);
    drop((first, others));
    assert_eq!(status(&mut second).await, READS);
}

#[tokio::test(start_paused = true)]
async fn expensive_requests_only_wait_for_those_of_the_same_person() {
    let running = with_role(Some(ProjectRole::Deployer)).await;
    let anna = ("anna", Role::Member);
    let mut open = Vec::new();
    for _ in 0..EXPENSIVE_MAX {
        open.push(begin(&running, anna, "/v1/plan", 2).await);
        assert_eq!(status(open.last_mut().unwrap()).await, READS);
    }
    let mut next = begin(&running, anna, "/v1/submit", 2).await;
    assert_eq!(status(&mut next).await, None);
    assert_eq!(status(&mut begin(&running, anna, "/v1/logs", 2).await).await, READS);
    let ben = ("ben", Role::Member);
    assert_eq!(status(&mut begin(&running, ben, "/v1/submit", 2).await).await, READS);
    open.pop();
    assert_eq!(status(&mut next).await, READS);
}

#[tokio::test(start_paused = true)]
async fn abandoned_work_counts_until_it_ends() {
    let admission = crate::admission::Admission::new();
    let principal = Principal::Operator(caller(Role::Operator));
    let me = principal.me(&FakeBackend::new()).await.unwrap();
    let admit = || admission.admit((&principal, &me), ("/v1/plan", Access::Any));
    let mut held = Vec::new();
    for _ in 0..EXPENSIVE_MAX {
        held.push(admit().await.scope(async { Ticket::current() }).await);
    }
    assert!(tokio::time::timeout(Duration::from_secs(1), admit()).await.is_err());
    held.pop();
    assert!(tokio::time::timeout(Duration::from_secs(1), admit()).await.is_ok());
}

#[tokio::test(start_paused = true)]
async fn one_person_cannot_take_all_connections() {
    let running = with_role(Some(ProjectRole::Deployer)).await;
    let mut open: Vec<_> = (0..=PERSON_REQUESTS_MAX).map(|_| running.call(Role::Member)).collect();
    assert!(open.pop().unwrap().write_all(b"GET").await.is_err(), "it was closed");
    open.extend((0..PERSON_REQUESTS_MAX).map(|_| running.call(Role::Member)));
    let mut other = begin(&running, ("ben", Role::Member), "/v1/plan", 2).await;
    assert_eq!(status(&mut other).await, READS);
}
