//! etcd's version numbers.

/// Returns true if `version`, such as `3.5.16` or `3.6.0-rc.1`, is `release` or later. Returns
/// false for text that is not a version.
pub(crate) fn is_at_least(version: &str, release: [u32; 3]) -> bool {
    let numbers: Vec<u32> = version.split(['.', '-']).map_while(|part| part.parse().ok()).collect();
    numbers.get(..3).is_some_and(|numbers| *numbers >= release[..])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_compare_by_number_and_an_unknown_one_counts_as_old() {
        for version in ["3.5.5", "3.5.16", "3.6.0-rc.1", "3.10.0", "4.0.0"] {
            assert!(is_at_least(version, [3, 5, 5]), "{version}");
        }
        for version in ["3.5.4", "3.4.45", "3.0.0", "not_decided", "", "4"] {
            assert!(!is_at_least(version, [3, 5, 5]), "{version}");
        }
    }
}
