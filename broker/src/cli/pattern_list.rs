//! The comma-separated lists of regular expressions that MirrorMaker and Kafka's tools accept.

/// Splits lists into patterns. A comma that is escaped or in brackets belongs to its pattern.
pub(super) fn split_lists(lists: &[String]) -> Vec<String> {
    let split = |list: &String| {
        let mut depth = 0_u32;
        let mut is_in_class = false;
        let mut is_escaped = false;
        let is_separator = |character: char| {
            match character {
                _ if std::mem::take(&mut is_escaped) => {}
                '\\' => is_escaped = true,
                '[' | ']' => is_in_class = character == '[',
                _ if is_in_class => {}
                '(' | '{' => depth += 1,
                ')' | '}' => depth = depth.saturating_sub(1),
                _ => return character == ',' && depth == 0,
            }
            false
        };
        list.split(is_separator).map(|pattern| pattern.trim().to_owned()).collect::<Vec<_>>()
    };
    lists.iter().flat_map(split).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_comma_separates_patterns_unless_it_belongs_to_one() {
        let list = r".*-internal, .*\.replica,a{1,2},[,x],(b|c,d),e\,f".to_owned();
        let patterns = [".*-internal", r".*\.replica", "a{1,2}", "[,x]", "(b|c,d)", r"e\,f"];
        assert_eq!(split_lists(&[list]), patterns);
    }
}
