//! Compares the configurations of two nodes by the fingerprints (hashes) that the nodes publish. `verdict` and
//! `status --cluster` call it.

/// `None` if the fingerprints were created in different ways, for example by the first release and a later one. Then
/// they cannot be compared.
pub fn is_same_configuration(one: &str, other: &str) -> Option<bool> {
    let scheme = |fingerprint: &str| fingerprint.split_once('-').map(|(scheme, _)| scheme.to_owned());
    (scheme(one) == scheme(other)).then_some(one == other)
}

#[cfg(test)]
mod tests {
    use super::is_same_configuration as same;

    #[test]
    fn only_fingerprints_of_one_scheme_are_compared() {
        assert_eq!((same("2-0a", "2-0a"), same("2-0a", "2-0b")), (Some(true), Some(false)));
        assert_eq!((same("0a", "0a"), same("0a", "0b")), (Some(true), Some(false)));
        assert_eq!((same("2-0a", "0a"), same("3-0a", "2-0a")), (None, None));
    }
}
