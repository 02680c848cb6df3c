//! Recognizes services that are members of one clustered database. They replicate their data themselves, so keeping the
//! data on one host would defeat their purpose.

use muster_model::{Revision, ServiceName};

/// Returns true if two services have the same image, and names that differ only in a suffix: `etcd1` and `etcd2`, or
/// `db` and `db-replica`.
pub fn are_peers(revision: &Revision, one: &ServiceName, other: &ServiceName) -> bool {
    let image = |service| revision.deployments.get(service).map(|it| &it.container.image);
    one != other && stem(one) == stem(other) && image(one).is_some() && image(one) == image(other)
}

fn stem(service: &ServiceName) -> &str {
    let name = service.as_str().trim_end_matches(|letter: char| letter.is_ascii_digit());
    name.rsplit_once(['-', '_', '.']).map_or(name, |(stem, _)| stem)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{deployment, revision};

    #[test]
    fn peers_share_their_image_and_the_stem_of_their_name() {
        for (one, other, image, expected) in [
            ("etcd1", "etcd2", "same", true),
            ("minio-1", "minio-12", "same", true),
            ("db", "db-replica", "same", true),
            ("pg_primary", "pg_replica", "same", true),
            ("db", "web", "same", false),
            ("immich-server", "immich-db", "other", false),
        ] {
            let file = revision(1, &[(one, deployment("same", 1)), (other, deployment(image, 1))]);
            assert_eq!(are_peers(&file, &one.into(), &other.into()), expected, "{one} {other}");
        }
    }
}
