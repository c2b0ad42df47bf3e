//! Tests of the validation and the comparison of JSON Schemas.

use protocol_codec::records::Compression;
use protocol_codec::records::compression::decompress;
use seeded_rng::SeededRng;
use serde_json::{Value, json};

use super::*;
use crate::rejection::Policy;
use crate::{Budget, SCHEMA_BYTES_MAX, SchemaError};

const DRAFT_2020: &str = "https://json-schema.org/draft/2020-12/schema";

fn compile(text: &str, references: &[(&str, &Json<'_>)]) -> Result<JsonSchema, SchemaError> {
    let budget = &mut Budget::new(SCHEMA_BYTES_MAX);
    JsonSchema::new(&Json::parse(text, budget)?, references, budget)
}

#[track_caller]
fn parse(schema: &Value) -> JsonSchema {
    compile(&schema.to_string(), &[]).unwrap()
}

/// Panics if the schema cannot decide.
#[track_caller]
fn accepts(schema: &JsonSchema, document: &Value) -> bool {
    assert_eq!(schema.problem, None);
    let error = schema.validate(document.to_string().as_bytes()).err();
    assert!(!error.as_ref().is_some_and(|error| error.is_undecided()), "{error:?}");
    error.is_none()
}

/// Returns the rules and paths of the incompatibilities, or `ok`.
fn broken_rules(writer: &Value, reader: &Value, policy: Policy) -> String {
    let found = parse(reader).incompatibilities(&parse(writer), policy);
    let rules: Vec<_> = found.iter().map(|it| format!("{}{}", it.rule, it.path)).collect();
    if rules.is_empty() { "ok".to_owned() } else { rules.join(",") }
}

/// Splits a table of three columns at whitespace.
fn rows(table: &str) -> Vec<[&str; 3]> {
    let cells: Vec<_> = table.split_whitespace().collect();
    cells.chunks(3).map(|row| row.try_into().unwrap()).collect()
}

/// Returns a schema in which each of `count` definitions is `level` of a reference to the next one.
fn chain(count: usize, level: fn(Value) -> Value, last: Value) -> Value {
    let link = |index: usize| json!({"$ref": format!("#/levels/{index}")});
    let levels: Vec<_> = (1..=count).map(link).map(level).chain([last]).collect();
    json!({"$ref": "#/levels/0", "levels": levels})
}

#[test]
fn the_official_suite_passes() {
    let bytes = decompress(Compression::Gzip, include_bytes!("fixtures/suite.json.gz"), 1 << 22);
    let suite: Value = serde_json::from_slice(&bytes.unwrap()).unwrap();
    let remotes = suite["remotes"].to_string();
    let remotes = Json::parse(&remotes, &mut Budget::new(usize::MAX)).unwrap();
    let remotes: Vec<_> = remotes.members().iter().map(|it| (&*it.key, &it.value)).collect();
    let mut count = 0;
    let mut failures = Vec::new();
    for (draft, groups) in suite["drafts"].as_object().unwrap() {
        for group in groups.as_array().unwrap() {
            let mut schema = group["schema"].clone();
            if let Some(keywords) = schema.as_object_mut() {
                keywords.entry("$schema").or_insert(draft.replace("draft", "draft-0").into());
            }
            let text = schema.to_string();
            let used = if text.contains("localhost:1234") { &remotes[..] } else { &[] };
            let schema = compile(&text, used).unwrap_or_else(|error| panic!("{text}: {error}"));
            for test in group["tests"].as_array().unwrap() {
                count += 1;
                if test["valid"] != accepts(&schema, &test["data"]) {
                    failures.push(format!("{draft}: {} {}", group["description"], test["data"]));
                }
            }
        }
    }
    assert_eq!((count, failures), (5266, Vec::new()));
}

#[test]
fn each_keyword_accepts_and_rejects() {
    let table = r##"
        "type":"integer" 1.0 1.5
        "const":{"a":1,"b":2} {"b":2.0,"a":1} {"a":1}
        "maximum":9007199254740992 9007199254740992 9007199254740993
        "maximum":9999999999999999.99 9999999999999999.990 1e16
        "exclusiveMinimum":-0.05 -0.0499999999999999999999 -5E-2
        "maximum":1.79769313486232E+308 1e308 1e400
        "type":"integer" 12.5e1 1.0000000000000000001
        "enum":[0,18446744073709551617] -0.0e7 18446744073709551616
        "multipleOf":0.03 9999999999999999.99 9999999999999999.98
        "multipleOf":10.24 1e2000000000 1e-2000000000
        "$schema":"draft-04","minimum":1,"exclusiveMinimum":true 2 1
        "multipleOf":0.01 19.99 0.001
        "maxLength":1 "é" "ab"
        "pattern":"^[\\w.]\\d\\b\\s?$" "a1" "é1"
        "pattern":"^.{1,255}$" "a" ""
        "uniqueItems":true [1,true] [1,2,1.0]
        "prefixItems":[true],"items":false [1] [1,2]
        "contains":{"const":1},"maxContains":1 [1,2] [1,1]
        "patternProperties":{"^a":true},"additionalProperties":false {"ab":1} {"b":1}
        "propertyNames":{"maxLength":1} {"a":1} {"ab":1}
        "dependentRequired":{"a":["b"]} {"b":1} {"a":1}
        "oneOf":[{"minimum":1},{"maximum":1}] 2 1
        "if":{"minimum":1},"then":{"not":{}} 0 1
        "anyOf":[true,{"properties":{"a":{"const":1}}}],"unevaluatedProperties":false {"a":1} {"a":2}
        "$ref":"#x","$defs":{"a":{"$anchor":"x","const":1}} 1 2"##;
    for [keywords, valid, invalid] in rows(table) {
        let schema = compile(&format!(r#"{{"$schema":"{DRAFT_2020}",{keywords}}}"#), &[]).unwrap();
        assert!(schema.validate(valid.as_bytes()).is_ok(), "{keywords}");
        assert!(schema.validate(invalid.as_bytes()).is_err(), "{keywords}");
    }
}

#[test]
fn generated_numbers_are_compared_and_divided_as_in_a_decimal_library() {
    let rng = &mut SeededRng::new(1);
    let mut generate = || {
        let parts = ["|-", "0|1|2|10|25|300", "|.0|.5|.05|.50|.125", "|e0|e1|E+2|e-1|e-03"];
        let choices = parts.map(|part| Vec::from_iter(part.split('|')));
        let text: String = choices.iter().map(|all| all[rng.index(all.len())]).collect();
        let decimal: bigdecimal::BigDecimal = text.parse().unwrap();
        (Number::new(text.into()).unwrap(), decimal)
    };
    let zero = bigdecimal::BigDecimal::from(0);
    for _ in 0..20_000 {
        let [(left, x), (right, y)] = [(); 2].map(|()| generate());
        assert_eq!(left.cmp(&right), x.cmp(&y), "{x} {y}");
        assert_eq!(left.unified().text() == right.unified().text(), x == y, "{x} {y}");
        assert_eq!(left.is_integer(), x.is_integer(), "{x}");
        assert_eq!(left.is_multiple_of(&right), y != zero && &x % &y == zero, "{x} {y}");
    }
}

#[test]
fn each_pattern_accepts_and_rejects() {
    let table = r"
        ^.{5,1000000}$ héllo héll
        ^(?:[a-z]{1,255}\.){1,127}[a-z]{2,63}$ a.example.com a..com
        ^(?=.*\d)(?=.*[A-Z]).{4,}$ abC1 abc1
        ^(?:(?!foo).)*$ fofo fofoo
        (?<=é)b(?<!aéb) xéb aéb
        a(?=b(?<=^ab)c) abc xabc
        (?i)^[^a]É[b-c]$ xéB AéB
        ^(?<year>\d{4})-(a|ab)*?c$ 2020-aabc 2020-bc
        ^[\w-.]+[+--]$ a-.b, a/b,
        ^[\ud83d\ude00-\ud83d\ude4f]\u00e9$ 😀é aé
        \A\p{Punct}\p{XDigit}\p{Alpha}\Z $fx $gx
        ^\p{Script=Greek}[\p{gc=Lu}=]$ αA aA
        ^[+-\d][\d-x][\s-\w]$ --- ,--
        ^[^][^]]$ ]a a]
        ^[^\uD800-\uDFFF]+[\uD800-\uDBFF\uDC00-\uDFFFa]$ é😀a éb
        ^[b-\uD800][\uDFFF-\uFFFF]$ éＡ aＡ
        ^(a+)+$ aaa aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa!";
    for [pattern, valid, invalid] in rows(table) {
        let schema = parse(&json!({"pattern": pattern}));
        assert!(accepts(&schema, &json!(valid)) && !accepts(&schema, &json!(invalid)), "{pattern}");
    }
}

fn random_pattern(rng: &mut SeededRng, depth: usize) -> String {
    let mut pick = |words: &'static str| {
        let words: Vec<_> = words.split(' ').collect();
        words[rng.index(words.len())]
    };
    if depth == 0 {
        return pick("a b é . [ab] [^a] ^ $ a* [aé]{1,2} (?<=a) (?<!éb)").to_owned();
    }
    let template = pick("XY XY XY (X|Y) (X)* (X)+ (X)? (X){2} (X){1,3} (?=X)Y (?!X)Y");
    let [first, second] = [(); 2].map(|()| random_pattern(rng, depth - 1));
    template.replace('X', &first).replace('Y', &second)
}

#[test]
fn generated_patterns_match_as_in_a_backtracking_library() {
    let rng = &mut SeededRng::new(1);
    let mut matches = 0;
    for _ in 0..300 {
        let source = format!("{}{}", ["^", ""][rng.index(2)], random_pattern(rng, 3));
        let pattern = Pattern::new(&source, &mut Budget::new(usize::MAX)).unwrap();
        let oracle = fancy_regex::Regex::new(&source).unwrap();
        for _ in 0..20 {
            let text: String = (0..rng.below(7)).map(|_| ['a', 'b', 'é'][rng.index(3)]).collect();
            let is_match = pattern.matches(&text, &mut Work::new(usize::MAX)).unwrap();
            assert_eq!(is_match, oracle.is_match(&text).unwrap(), "{source} {text}");
            matches += usize::from(is_match);
        }
    }
    assert!((1000..5000).contains(&matches), "{matches}");
}

#[test]
fn patterns_take_linear_time_or_reach_the_limit() {
    let text = "a".repeat(10_000);
    let matches = |source| {
        let pattern = Pattern::new(source, &mut Budget::new(SCHEMA_BYTES_MAX)).unwrap();
        pattern.matches(&text, &mut Work::new(40 * text.len())).ok()
    };
    for source in ["^(?:(?![a-z]*0)[a-z])*$", r"^(\w+\s?)*$", "^(?:a{4})*(?:aa==)?$", ".*a.*$"] {
        assert_eq!(matches(source), Some(true), "{source}");
    }
    for source in ["(a?){4000000000}", "a{5000}b", "^(?:a|a*b)*$"] {
        assert_eq!(matches(source), None, "{source}");
    }
}

#[test]
fn large_and_recursive_schemas_decide_on_small_documents() {
    let codes: Vec<_> = (0..2000).map(|code| json!({"const": code})).collect();
    assert!(accepts(&parse(&json!({"oneOf": codes})), &json!(7)));
    let doubling = parse(&chain(40, |next| json!({"allOf": [next, next]}), json!({"maximum": 1})));
    assert!(accepts(&doubling, &json!(1)) && !accepts(&doubling, &json!(2)));
    // Each branch checks the operand before it reaches the operator.
    let branch = |name| json!({"properties": {"a": {"$ref": "#"}, "op": {"const": name}}});
    let expression = json!({"oneOf": [branch("x"), branch("y")], "unevaluatedProperties": false, "$schema": DRAFT_2020});
    let tree = |leaf| (0..40).fold(json!({"op": leaf}), |a, _| json!({"a": a, "op": "x"}));
    assert!(accepts(&parse(&expression), &tree("y")) && !accepts(&parse(&expression), &tree("z")));
    let long = json!({"allOf": vec![json!({"maxLength": 1}); 500]});
    let names = parse(&json!({"propertyNames": {"$ref": "#/long"}, "long": long}));
    assert!(!accepts(&names, &json!({"a": 1, "bb": 1})));
}

#[test]
fn a_schema_that_cannot_decide_names_the_reason() {
    for (schema, reason) in [
        (json!({"pattern": r"(a)\1"}), "backreferences"),
        (json!({"patternProperties": {"(": true}}), "invalid"),
        (json!({"pattern": r"\p{age=15.0}"}), "invalid"),
        (json!({"pattern": r"[a\P{Is_Age:15.0}]"}), "invalid"),
        (json!({"pattern": format!("[{}]", r"\d".repeat(1000))}), "too large"),
        (json!({"anyOf": [{"$ref": "#"}]}), "cycle"),
        (chain(5000, |next| next, json!(true)), "levels"),
    ] {
        assert!(parse(&schema).problem.unwrap().contains(reason), "{reason}");
    }
    let list = parse(&json!({"items": {"anyOf": [{"$ref": "#"}]}}));
    let nested = |depth| format!("{}{}", "[".repeat(depth), "]".repeat(depth));
    assert!(list.validate(nested(64).as_bytes()).is_ok());
    for depth in [100, 1000] {
        assert!(list.validate(nested(depth).as_bytes()).unwrap_err().is_undecided());
    }
}

#[test]
fn the_scopes_of_dynamic_anchors_are_limited() {
    let mut schema = json!({"$schema": DRAFT_2020, "$ref": "a0"});
    for (level, side) in (0..=40).flat_map(|level| [(level, 'a'), (level, 'b')]) {
        let next = ['a', 'b'].map(|side| json!({"$ref": format!("{side}{}", 40.min(level + 1))}));
        let id = format!("{side}{level}");
        schema["$defs"][&id] = json!({"$id": id, "$dynamicAnchor": id, "allOf": next});
    }
    assert!(compile(&schema.to_string(), &[]).unwrap_err().to_string().contains("the limit"));
}

#[test]
fn references_resolve_as_in_confluents_registry() {
    let table = r##"
        {"$ref":"https://json-schema.org/draft-07/schema#"} {"type":"null"} {"type":1}
        {"$ref":"http://json-schema.org/draft-04/schema#/definitions/positiveInteger"} 1 -1
        {"$ref":"http://json-schema.org/draft/2020-12/schema"} {"not":{}} {"not":{"type":1}}
        {"$ref":"#/$defs/a","definitions":{"a":{"const":1}}} 1 2
        {"items":{"$id":"/i","items":{"$ref":"#/definitions/a"}},"definitions":{"a":{"const":1}}} [[1]] [[2]]
        {"$id":"urn:a:b","items":{"$id":"item","const":1},"minLength":-1} [1] [2]
        {"$id":"http://x/y/z","items":{"$ref":"http://x/y/one.json"}} [1] [2]"##;
    let one = Json::parse(r#"{"const":1}"#, &mut Budget::new(usize::MAX)).unwrap();
    for [text, valid, invalid] in rows(table) {
        let schema = compile(text, &[("one.json", &one)]).unwrap();
        assert!(schema.validate(valid.as_bytes()).is_ok(), "{text}");
        assert!(schema.validate(invalid.as_bytes()).is_err(), "{text}");
    }
}

#[test]
fn an_incompatibility_names_the_rule_and_the_field() {
    let table = r##"
        {"type":"integer"} {"type":["null","number"]} ok
        {"items":{"type":"number"}} {"items":{"type":"integer"}} TYPE_NARROWED/[]
        {"type":["null","string"]} {"type":"string"} TYPE_CHANGED/
        {"type":"string","connect.type":"bytes"} {"type":"number","connect.type":"bytes"} ok
        {"maximum":2,"minimum":1,"multipleOf":4} {"maximum":3,"multipleOf":2} ok
        {"maximum":2} {"maximum":1,"minimum":0} MINIMUM_ADDED/,MAXIMUM_DECREASED/
        {"pattern":"a"} {"pattern":"b"} PATTERN_CHANGED/
        {"type":"string","enum":["a"]} {"type":"string","enum":["a","b"]} ok
        {"type":"integer","enum":[1,2]} {"type":"integer","enum":[1]} COMBINED_TYPE_SUBSCHEMAS_CHANGED/,ENUM_ARRAY_NARROWED/
        {"not":{"type":"number"}} {"not":{"type":"integer"}} ok
        {"not":{"type":"integer"}} {"not":{"type":"number"}} NOT_TYPE_EXTENDED/
        {"type":"object"} {"properties":{"a":{"type":"string"}}} OPTIONAL_PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL/a
        {"additionalProperties":false} {"properties":{"a":{"type":"string"}}} ok
        {"additionalProperties":false} {"properties":{"a":{}},"required":["a"]} REQUIRED_PROPERTY_ADDED_TO_UNOPEN_CONTENT_MODEL/a
        {"additionalProperties":false} {"properties":{"a":{"default":1}},"required":["a"]} ok
        {"properties":{"a":{}}} {"properties":{"a":{}},"required":["a"]} REQUIRED_ATTRIBUTE_ADDED/a
        {"properties":{"a":{}},"additionalProperties":false} {"additionalProperties":false} PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL/a
        {"patternProperties":{"^(?!b)":{"type":"null"}}} {"properties":{"a":{"type":"string"}}} TYPE_CHANGED/a
        {"type":"object"} {"additionalProperties":false} ADDITIONAL_PROPERTIES_REMOVED/*
        {"dependencies":{"a":["b"]}} {"dependencies":{"a":["b","c"]}} DEPENDENCY_ARRAY_EXTENDED/a
        {"items":[{}],"additionalItems":false} {"items":[{},{"type":"null"}]} ok
        {"items":[{}]} {"items":[{},{"type":"null"}]} ITEM_ADDED_TO_OPEN_CONTENT_MODEL/[]
        {"oneOf":[{"type":"object"}]} {"oneOf":[{"required":["a"]},{"type":"object"}]} ok
        {"oneOf":[{"maximum":1},{"maximum":2}]} {"oneOf":[{"maximum":2},{"maximum":1}]} ok
        {"oneOf":[{"maximum":3},{"maximum":2}]} {"oneOf":[{"maximum":3},{"maximum":1}]} COMBINED_TYPE_SUBSCHEMAS_CHANGED/,MAXIMUM_DECREASED/
        {"anyOf":[{"const":1},{"const":2}]} {"anyOf":[{"const":1}]} SUM_TYPE_NARROWED/
        {"anyOf":[{"const":1},{"const":2}]} {"oneOf":[{"const":1},{"const":2}]} COMBINED_TYPE_CHANGED/
        {"allOf":[{"const":1}]} {"allOf":[{"const":1},{"const":2}]} PRODUCT_TYPE_EXTENDED/
        {"maxItems":2,"items":{"$ref":"#"}} {"maxItems":3,"items":{"$ref":"#"}} ok
        {"$ref":"#"} {"type":"null"} TOO_COMPLEX/"##;
    for [writer, reader, expected] in rows(table) {
        let [writer, reader] = [writer, reader].map(|text| text.parse().unwrap());
        assert_eq!(broken_rules(&writer, &reader, Policy::Strict), expected, "{writer} {reader}");
        let is_tolerated = ["OPTIONAL_PROPERTY", "PROPERTY_REMOVED", "ADDITIONAL_PROPERTIES"]
            .iter()
            .any(|rule| expected.starts_with(rule));
        let expected = if is_tolerated { "ok" } else { expected };
        assert_eq!(broken_rules(&writer, &reader, Policy::Lenient), expected, "{writer} {reader}");
    }
}

#[test]
fn large_schemas_can_be_compared() {
    let schemas: [fn(u8) -> Value; 4] = [
        |max| chain(40, |next| json!({"anyOf": [next, {"items": next}]}), json!({"maximum": max})),
        |max| chain(40, |next| json!({"allOf": [next, next]}), json!({"maximum": max})),
        |max| chain(2000, |next| json!({"properties": {"a": next}}), json!({"maximum": max})),
        |max| {
            let codes = (0..2000).map(|code| json!({"const": code}));
            json!({"oneOf": Vec::from_iter(codes.chain([json!({"maximum": max})]))})
        },
    ];
    for schema in schemas {
        assert_eq!(broken_rules(&schema(1), &schema(2), Policy::Strict), "ok");
        let rules = broken_rules(&schema(2), &schema(1), Policy::Strict);
        assert!(rules != "ok" && !rules.contains("TOO_COMPLEX"), "{rules}");
    }
}

#[test]
fn a_long_chain_of_optional_references_can_be_compared() {
    let link = |next: Value| json!({"type": "object", "properties": {"a": {"oneOf": [{"type": "null"}, next]}}});
    let schema = |max: u8| chain(250, link, json!({"maximum": max}));
    assert_eq!(broken_rules(&schema(1), &schema(2), Policy::Strict), "ok");
    // Locating a change at the end of the chain takes quadratic work, so the reason may be `TOO_COMPLEX`.
    assert_ne!(broken_rules(&schema(2), &schema(1), Policy::Strict), "ok");
}
