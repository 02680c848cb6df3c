//! The names of revisions.

use super::*;
use muster_logic::testing::{app, deployment, host, revision};
use muster_model::{Held, Hold, Revision};

fn state(revisions: &[Revision]) -> State {
    let mut state = State::new(host(1), 1, Vec::new(), Vec::new());
    for revision in revisions {
        state.add_revision(revision.clone());
    }
    state
}

#[test]
fn revision_is_found_by_number_or_id() {
    let with = |n: u64, image: &str| revision(n, &[("web", deployment(image, 1))]);
    let mut state = state(&[with(1, "a"), with(2, "b"), with(3, "b")]);
    let sequence = |which: &str| find(&state, &app(), which).map(|found| found.sequence);
    assert_eq!(sequence("2"), Ok(2));
    let id = SealedRevision::new(with(1, "a")).id().clone();
    assert_eq!(sequence(id.as_str()), Ok(1));
    assert_eq!(sequence(&id.as_str()[..12]), Ok(1));
    // The third revision is the same as the second.
    assert_eq!(sequence(PREVIOUS), Ok(1));
    let mut stopped = with(4, "b");
    let web = stopped.deployments.get_mut(&"web".into()).unwrap();
    web.held = Some(Hold { state: Held::Stopped, timeout: None });
    state.add_revision(stopped);
    let sequence = |which: &str| find(&state, &app(), which).map(|found| found.sequence);
    assert_eq!(sequence(PREVIOUS), Ok(1), "`stop` does not create another version");
    for none in ["9", "zzzz", "", "abc"] {
        assert_eq!(sequence(none).unwrap_err().kind, ErrorKind::NotFound, "{none}");
    }
}
