//! Formats lists of names for messages.

/// Lists the first few names and counts the rest.
pub fn abbreviate(names: &[String]) -> String {
    const SHOWN_MAX: usize = 3;
    let shown = names.iter().take(SHOWN_MAX).map(String::as_str).collect::<Vec<_>>().join(", ");
    match names.len().saturating_sub(SHOWN_MAX) {
        0 => shown,
        more => format!("{shown} and {more} more"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn abbreviates_long_lists() {
        let names = ["a", "b", "c", "d", "e"].map(str::to_owned);
        assert_eq!(
            [abbreviate(&names[..3]), abbreviate(&names)],
            ["a, b, c", "a, b, c and 2 more"]
        );
    }
}
