//! Hints for names that do not exist. Pure.

use muster_compose::nearest;

/// Returns the closest of the `known` names as a suggestion, or `otherwise` if none is close.
pub fn did_you_mean<'n>(
    name: &str,
    known: impl IntoIterator<Item = &'n str>,
    otherwise: &str,
) -> String {
    let near = nearest(name, known.into_iter());
    near.map_or_else(|| otherwise.to_owned(), |near| format!("did you mean `{near}`?"))
}

/// Returns the closest of the `known` names as a suggestion, or all of them if none is close.
pub fn one_of<'n>(name: &str, known: impl IntoIterator<Item = &'n str>) -> String {
    let known: Vec<&str> = known.into_iter().collect();
    let all = if known.is_empty() { "-".to_owned() } else { known.join(", ") };
    did_you_mean(name, known, &format!("use one of: {all}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hint_suggests_the_closest_name_or_lists_all() {
        for (name, known, expected) in [
            ("wbe", &["db", "web"][..], "did you mean `web`?"),
            ("my-ap", &["my-app"], "did you mean `my-app`?"),
            ("nothing", &["db", "web"], "use one of: db, web"),
            ("web", &[], "use one of: -"),
        ] {
            assert_eq!(one_of(name, known.iter().copied()), expected, "{name}");
        }
    }
}
