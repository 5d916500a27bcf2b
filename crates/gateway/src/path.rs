//! Paths with parameters. In a template, `{name}` is one segment, and a final `{*name}` is the rest.

/// Returns true if `path` fits the template. No parameter can be empty.
pub(crate) fn matches(template: &str, path: &str) -> bool {
    let count = |text: &str| text.split('/').count();
    let has_length = match template.contains("{*") {
        true => count(path) >= count(template),
        false => count(path) == count(template),
    };
    has_length
        && pairs(template, path).all(|(part, value)| match name_of(part) {
            Some(_) => !value.is_empty(),
            None => part == value,
        })
}

/// Returns a parameter of a path that fits the template, still percent-encoded.
pub(crate) fn parameter<'a>(template: &'a str, path: &'a str, name: &str) -> Option<&'a str> {
    pairs(template, path).find_map(|(part, value)| (name_of(part)? == name).then_some(value))
}

fn pairs<'a>(template: &'a str, path: &'a str) -> impl Iterator<Item = (&'a str, &'a str)> {
    let parts = template.split('/');
    parts.clone().zip(path.splitn(parts.count(), '/'))
}

fn name_of(part: &str) -> Option<&str> {
    Some(part.strip_prefix('{')?.trim_matches(['*', '}']))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_parameter_is_one_segment_or_the_rest() {
        for (template, path, expected) in [
            ("/a/{x}/b", "/a/1%2F2/b", Some("1%2F2")),
            ("/a/{x}/b", "/a/1/c", None),
            ("/a/{x}/b", "/a/1", None),
            ("/a/{x}", "/a/1/b", None),
            ("/a/{x}", "/a/", None),
            ("/a/{*x}", "/a/1/b", Some("1/b")),
            ("/a/{*x}", "/a", None),
        ] {
            let found = parameter(template, path, "x").filter(|_| matches(template, path));
            assert_eq!(found, expected, "{path} for {template}");
        }
    }
}
