//! Finds the name that a misspelled name stands for.

use std::fmt::Display;

use crate::ids::ServiceId;

/// Only this many characters of a name are compared.
const MAX_CHARACTERS: usize = 64;

/// The known name that `name` most probably stands for.
pub fn nearest<'k>(name: &str, known: impl IntoIterator<Item = &'k str>) -> Option<&'k str> {
    let candidates = known
        .into_iter()
        .filter_map(|known| Some((distance(name, known)?, known)));

    let (_, nearest) = candidates.min_by_key(|(distance, _)| *distance)?;
    Some(nearest)
}

/// The known service that `service` most probably stands for: it has a similar name, is in another
/// namespace, or has both parts in the other order.
pub fn nearest_service<'k>(
    service: &ServiceId,
    known: impl IntoIterator<Item = &'k ServiceId>,
) -> Option<&'k ServiceId> {
    let candidates = known
        .into_iter()
        .filter_map(|known| Some((service_distance(service, known)?, known)));

    let (_, nearest) = candidates.min_by_key(|(distance, _)| *distance)?;
    Some(nearest)
}

/// The end of a message: `; did you mean west?`, or nothing.
pub fn suggestion(nearest: Option<impl Display>) -> String {
    match nearest {
        Some(name) => format!("; did you mean {name}?"),
        None => String::new(),
    }
}

/// The number of edits, regardless of letter case. `None` if the names are not similar.
fn distance(name: &str, known: &str) -> Option<usize> {
    let name: String = name.chars().take(MAX_CHARACTERS).collect();
    let name = name.to_lowercase();
    let known = known.to_lowercase();

    // Contexts of a kubeconfig end with the name of their cluster, as in `kind-west`.
    let prefix = name.strip_suffix(&known);
    if prefix.is_some_and(|prefix| prefix.ends_with(['-', '_', '/', '@', '.'])) {
        return Some(2);
    }

    // Two edits turn `east` into `west`.
    let limit = if known.len() <= 4 { 1 } else { 2 };
    if name.len().abs_diff(known.len()) > limit {
        return None;
    }

    let edits = strsim::damerau_levenshtein(&name, &known);
    Some(edits).filter(|edits| *edits <= limit)
}

fn service_distance(service: &ServiceId, known: &ServiceId) -> Option<usize> {
    let name = service.name.as_str();
    let namespace = service.namespace.as_str();

    if service.namespace == known.namespace {
        return distance(name, known.name.as_str());
    }

    if service.name == known.name {
        return Some(distance(namespace, known.namespace.as_str()).unwrap_or(3));
    }

    if name == known.namespace.as_str() && namespace == known.name.as_str() {
        return Some(1);
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::parse;

    #[test]
    fn nearest_name_ignores_case_swapped_letters_and_the_prefix_of_a_context() {
        for (name, expected) in [
            ("wset", Some("west")),
            ("West", Some("west")),
            ("kind-west", Some("west")),
            ("admin@south", Some("south")),
            ("sooth", Some("south")),
            ("east", None),
            ("midwest", None),
        ] {
            assert_eq!(nearest(name, ["south", "west"]), expected, "{name}");
        }
    }

    #[test]
    fn nearest_service_differs_in_one_part_or_in_their_order() {
        let known: [ServiceId; 3] = ["demo/echo", "shop/echo", "shop/web"].map(parse);

        for (service, expected) in [
            ("demo/ecoh", Some("demo/echo")),
            ("shpo/echo", Some("shop/echo")),
            ("default/web", Some("shop/web")),
            ("echo/demo", Some("demo/echo")),
            ("demo/db", None),
        ] {
            let nearest = nearest_service(&parse(service), &known).map(ToString::to_string);
            assert_eq!(nearest.as_deref(), expected, "{service}");
        }
    }
}
