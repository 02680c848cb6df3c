//! Finds the services of an app whose images are released together, such as a server and its worker.
//!
//! A revision does not show which variables its tags came from, and files also repeat a version literally. So equal
//! versions in the Compose file count as shared, unless that is likely to be chance.

use crate::services::Service;
use crate::version::Version;
use muster_model::split_tag;

/// A version with this many numbers is specific enough to connect the images of different publishers.
const SPECIFIC_LENGTH: usize = 3;

/// Returns the other services that must run the same version as `service`.
pub fn peers<'s>(service: &Service, all: &'s [Service]) -> Vec<&'s Service> {
    let Some(own) = release(service) else { return Vec::new() };
    let same =
        all.iter().filter(|it| it.name != service.name && release(it).as_ref() == Some(&own));
    // Services with one image only differ if their policies say so.
    let has_other_image = same.clone().any(|it| it.file != service.file);
    same.filter(|_| has_other_image).collect()
}

/// Returns the version in the Compose file, and the publisher if that has to be the same too.
fn release(service: &Service) -> Option<(Vec<u64>, Option<&str>)> {
    let (repository, tag) = split_tag(Some(&service.file).filter(|it| !it.contains('@'))?);
    let numbers = Version::parse(tag)?.numbers;
    let publisher = repository.rsplit('/').nth(1).unwrap_or(repository);
    let publisher = (numbers.len() < SPECIFIC_LENGTH).then_some(publisher);
    Some((numbers, publisher))
}
