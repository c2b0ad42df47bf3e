//! A minimal Rust lexer, so that the checks do not mistake comments, strings or test code for product code.

/// A word, a literal, `::` or one punctuation character.
#[derive(Clone, Copy, Debug)]
pub(super) struct Token<'a> {
    pub(super) text: &'a str,
    /// The line on which the token starts, counted from 1.
    pub(super) line: usize,
}

impl Token<'_> {
    /// Returns whether this is an identifier or a keyword.
    pub(super) fn is_word(&self) -> bool {
        self.text.starts_with(|c: char| c.is_alphabetic() || c == '_')
            && !self.text.ends_with(['"', '#'])
    }
}

/// Splits source code into tokens, without white space and comments.
pub(super) fn tokenize(source: &str) -> Vec<Token<'_>> {
    let mut tokens = Vec::new();
    let mut rest = source;
    let mut line = 1;
    while !rest.is_empty() {
        let (text, after) = rest.split_at(token_length(rest));
        if !matches!(text.as_bytes(), [b' ' | b'\t' | b'\r' | b'\n', ..] | [b'/', b'/' | b'*', ..])
        {
            tokens.push(Token { text, line });
        }
        line += text.bytes().filter(|byte| *byte == b'\n').count();
        rest = after;
    }
    tokens
}

/// Returns the length in bytes of the token, comment or white space at the start of `text`.
fn token_length(text: &str) -> usize {
    let through = |from: usize, end: &str| {
        text[from..].find(end).map_or(text.len(), |index| from + index + end.len())
    };
    match text.as_bytes() {
        [b' ', ..] => text.len() - text.trim_start_matches(' ').len(),
        [b'/', b'/', ..] => through(2, "\n"),
        [b'/', b'*', ..] => through(2, "*/"),
        [b':', b':', ..] => 2,
        [b'\'', b'\\', ..] => through(3, "'"),
        [b'\'', _, b'\'', ..] => 3,
        [b'"', ..] => {
            let mut length = 1;
            while text.as_bytes()[length] != b'"' {
                length += if text.as_bytes()[length] == b'\\' { 2 } else { 1 };
            }
            length + 1
        }
        _ => {
            let rest = text.trim_start_matches(|c: char| c.is_alphanumeric() || c == '_');
            let word = text.len() - rest.len();
            let hashes = rest.bytes().take_while(|byte| *byte == b'#').count();
            if matches!(&text[..word], "r" | "br") && rest[hashes..].starts_with('"') {
                return through(word + hashes + 1, &format!("\"{}", "#".repeat(hashes)));
            }
            word.max(text.chars().next().unwrap().len_utf8())
        }
    }
}

/// Returns whether `tokens` start with `texts`.
pub(super) fn starts_with(tokens: &[Token<'_>], texts: &[&str]) -> bool {
    tokens.len() >= texts.len() && tokens.iter().zip(texts).all(|(token, text)| token.text == *text)
}

/// Returns whether `tokens` start with a path that ends in `name`, followed by `{`.
pub(super) fn opens_block_of(mut tokens: &[Token<'_>], name: &str) -> bool {
    while let [_, Token { text: "::", .. }, rest @ ..] = tokens {
        tokens = rest;
    }
    starts_with(tokens, &[name, "{"])
}

/// Returns the tokens outside of `#[cfg(test)]` items.
pub(super) fn product_code(source: &str) -> Vec<Token<'_>> {
    let tokens = tokenize(source);
    let mut kept = Vec::new();
    let mut rest = &tokens[..];
    while let Some(first) = rest.first() {
        let mut length = 1;
        if starts_with(rest, &["#", "[", "cfg", "(", "test"])
            || starts_with(rest, &["#", "[", "cfg", "(", "any", "(", "test"])
        {
            length = item_length(rest);
        } else {
            kept.push(*first);
        }
        rest = &rest[length..];
    }
    kept
}

/// Returns the number of tokens in the first item, field or statement, including its attributes.
fn item_length(tokens: &[Token<'_>]) -> usize {
    let mut depth = 0;
    let mut is_generic = false;
    for (index, token) in tokens.iter().enumerate() {
        match token.text {
            "(" | "[" | "{" => depth += 1,
            ")" | "]" | "}" if depth == 0 => return index,
            "}" if depth == 1 => return index + 1,
            ")" | "]" | "}" => depth -= 1,
            "<" => is_generic = true,
            ";" if depth == 0 => return index + 1,
            "," if depth == 0 && !is_generic => return index + 1,
            _ => {}
        }
    }
    tokens.len()
}

#[test]
fn comments_and_literals_contain_no_words() {
    let source = r##"a /* x */ "x \" x" b '"' '\'' r#"x " x"# &'c d::e // x"##;
    let tokens = tokenize(source);
    let words: Vec<_> = tokens.iter().filter(|t| t.is_word()).map(|t| t.text).collect();
    assert_eq!(words, ["a", "b", "c", "d", "e"]);
}

#[test]
fn product_code_excludes_test_items() {
    let source = "mod a;\n#[cfg(test)]\nmod b;\n#[cfg(test)]\nfn c() -> R<A, B> {\n{}\n}\nmod d;\n";
    let tokens = product_code(source);
    assert_eq!(tokens.iter().map(|token| token.text).collect::<String>(), "moda;modd;");
}
