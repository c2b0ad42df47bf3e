//! Tests of the patch format.

use super::{Patch, apply_to};

const SOURCE: &str = "fn f() {\n    a();\n    b();\n    a();\n}\n";

fn apply(text: &str) -> Result<String, String> {
    let mut patch = Patch::default();
    patch.parse("p.txt", text)?;
    let mut errors = Vec::new();
    let patched = apply_to(SOURCE, &patch.hunks.iter().collect::<Vec<_>>(), &mut errors);
    if errors.is_empty() { Ok(patched) } else { Err(errors.join("\n")) }
}

#[test]
fn two_hooks_can_use_the_same_line() {
    let patch = "# A comment.\n\ndefect SkipsB: Text.\n@ f.rs\n- b();\n+ if !$injected { b(); }\n\n\
                 branch CallsB: Text.\n@ f.rs\n  a();\n+ $reach;\n  b();\n";
    let expected = "fn f() {\n    a();\nsimulation_hooks::reach(0);\n\
                    if !simulation_hooks::is_injected(\"SkipsB\") { b(); }\n    a();\n}\n";
    assert_eq!(apply(patch).unwrap(), expected);
}

#[test]
fn invalid_hooks_are_rejected() {
    for (patch, expected) in [
        (
            "branch A: Text.\n@ f.rs\n  a();\n+ $reach;",
            "p.txt:2: A: expected these lines once in f.rs, but found them 2 times",
        ),
        ("branch A: Text.\n@ f.rs\n  c();\n+ $reach;", "found them 0 times:\n    c();"),
        ("branch A: Text.\n@ f.rs\n- b();\n+ $reach;\n@ f.rs\n- b();", "also removes `b();`"),
        ("defect A: Text.", "p.txt:1: A has no hunk that adds $injected"),
        ("branch A: Text.\n+ $reach;", "expected `@ PATH`"),
        ("@ f.rs", "expected `defect NAME: TEXT`"),
    ] {
        let error = apply(patch).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
}
