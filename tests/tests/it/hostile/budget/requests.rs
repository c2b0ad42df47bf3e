//! Builds expensive requests for any API from its schema in `protocol-codec/schema/api`.

use std::collections::HashMap;

use protocol_codec::{ApiKey, Uuid};
use tests::environment::workspace;

/// The name of a topic that exists. It is also the value of all other strings outside the long array.
pub(super) const TOPIC: &str = "wide";

const LONG_STRING_BYTES: usize = 10_000;

/// The request schema of one API version.
pub(super) struct Schema {
    key: ApiKey,
    version: i16,
    fields: Vec<Field>,
}

#[derive(Clone)]
struct Field {
    name: String,
    /// The type, or the element type of an array.
    kind: String,
    is_array: bool,
    is_nullable: bool,
    default: Option<i64>,
    fields: Vec<Field>,
}

/// Selects the strings outside the long array that are long. A handler may copy them for each element.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LongStrings {
    None,
    All,
    /// Topic names stay valid, so that the handler does not reject the request early.
    ExceptNames,
}

/// Describes a request in which one array is long and every other array has one element.
#[derive(Clone, Copy, Debug)]
pub(super) struct Shape<'a> {
    /// The field names that lead to the long array. If the path is empty, all nullable arrays are null, which selects
    /// everything.
    pub path: &'a [String],
    pub elements: usize,
    pub long_strings: LongStrings,
}

fn includes(range: &str, version: i16) -> bool {
    let number = |text: &str| text.parse::<i16>().expect("a version");
    match (range.strip_suffix('+'), range.split_once('-')) {
        (Some(first), _) => version >= number(first),
        (_, Some((first, last))) => (number(first)..=number(last)).contains(&version),
        _ => version == number(range),
    }
}

/// Splits indented lines into blocks, each of which is a line and the lines below it.
fn blocks<'a>(lines: &'a [&'a str]) -> Vec<(Vec<&'a str>, &'a [&'a str])> {
    let indent = |line: &str| line.len() - line.trim_start().len();
    let mut blocks = Vec::new();
    let mut rest = lines;
    while let Some((head, tail)) = rest.split_first() {
        let length = tail.iter().take_while(|line| indent(line) > indent(head)).count();
        blocks.push((head.split_whitespace().collect(), &tail[..length]));
        rest = &tail[length..];
    }
    blocks
}

/// Parses the fields of a version. Tagged fields are left out.
fn parse(lines: &[&str], structs: &HashMap<&str, &[&str]>, version: i16) -> Vec<Field> {
    let is_range = |word: &&&str| word.starts_with(|c: char| c.is_ascii_digit());
    let mut fields = Vec::new();
    for (words, children) in blocks(lines) {
        let applies =
            |at: usize| words.get(at).filter(is_range).is_none_or(|one| includes(one, version));
        if words[0] == "struct" || words.contains(&"tag") || !applies(2) {
            continue;
        }
        let after = |keyword: &str| words.iter().position(|word| *word == keyword).map(|at| at + 1);
        let kind = words[1].trim_start_matches("[]");
        fields.push(Field {
            name: words[0].to_owned(),
            kind: kind.to_owned(),
            is_array: kind != words[1],
            is_nullable: after("nullable").is_some_and(applies),
            default: after("=").and_then(|at| words[at].parse().ok()),
            fields: parse(structs.get(kind).copied().unwrap_or(children), structs, version),
        });
    }
    fields
}

fn array_paths(fields: &[Field]) -> Vec<Vec<String>> {
    let mut paths = Vec::new();
    for field in fields {
        let own = field.is_array.then(Vec::new);
        let tails = own.into_iter().chain(array_paths(&field.fields));
        paths.extend(tails.map(|tail| [vec![field.name.clone()], tail].concat()));
    }
    paths
}

impl Schema {
    pub(super) fn load(key: ApiKey, version: i16) -> Self {
        let files = std::fs::read_dir(workspace().join("protocol-codec/schema/api"));
        let text = files
            .expect("the schema directory exists")
            .map(|file| std::fs::read_to_string(file.expect("an entry").path()).expect("a schema"))
            .find(|text| text.contains(&format!("\napi {} ", key.code())))
            .expect("every API has a schema");
        let lines: Vec<&str> = text
            .lines()
            .map(|line| line.split('#').next().unwrap_or_default().trim_end())
            .filter(|line| !line.is_empty())
            .collect();
        let sections = blocks(&lines);
        // The request can use a struct that the response declares.
        let declarations = sections.iter().flat_map(|(_, children)| blocks(children));
        let structs: HashMap<_, _> = declarations
            .filter(|(words, _)| words[0] == "struct")
            .map(|(words, children)| (words[1], children))
            .collect();
        let request = sections.iter().find(|(words, _)| words[0] == "request").expect("a request");
        Self { key, version, fields: parse(request.1, &structs, version) }
    }

    /// Returns the path of every array.
    pub(super) fn array_paths(&self) -> Vec<Vec<String>> {
        array_paths(&self.fields)
    }

    /// Encodes a request with its header and without its length. `topic_id` is the ID of [`TOPIC`].
    pub(super) fn encode(&self, shape: Shape<'_>, topic_id: Uuid) -> Vec<u8> {
        let is_flexible = self.key.request_header_version(self.version) >= 2;
        let mut out = [self.key.code().to_be_bytes(), self.version.to_be_bytes()].concat();
        out.extend([0, 0, 0, 7, 0, 0]);
        out.extend(is_flexible.then_some(0));
        let mut encoder = Encoder { out, is_flexible, shape, topic_id };
        encoder.fields(&self.fields, shape.path, None);
        encoder.out
    }
}

struct Encoder<'a> {
    out: Vec<u8>,
    is_flexible: bool,
    shape: Shape<'a>,
    topic_id: Uuid,
}

impl Encoder<'_> {
    /// Writes a struct. `index` is the position in the long array, which makes its elements distinct.
    fn fields(&mut self, fields: &[Field], path: &[String], index: Option<usize>) {
        for field in fields {
            let rest = path.split_first().filter(|(name, _)| **name == field.name);
            let rest = rest.map(|(_, rest)| rest);
            if !field.is_array {
                self.value(field, rest.unwrap_or_default(), index);
            } else if rest.is_some_and(<[String]>::is_empty) {
                self.length(Some(self.shape.elements), 4);
                (0..self.shape.elements).for_each(|index| self.value(field, &[], Some(index)));
            } else if field.is_nullable && rest.is_none() {
                self.length(None, 4);
            } else {
                self.length(Some(1), 4);
                self.value(field, rest.unwrap_or_default(), index);
            }
        }
        self.out.extend(self.is_flexible.then_some(0));
    }

    fn value(&mut self, field: &Field, path: &[String], index: Option<usize>) {
        let name = field.name.as_str();
        match field.kind.as_str() {
            "string" => {
                let is_long = match self.shape.long_strings {
                    LongStrings::None => false,
                    LongStrings::All => true,
                    LongStrings::ExceptNames => !name.contains("name") && !name.contains("topic"),
                };
                let text = match index {
                    Some(index) => format!("{index:04x}"),
                    None if is_long => "x".repeat(LONG_STRING_BYTES),
                    None => TOPIC.to_owned(),
                };
                self.length(Some(text.len()), 2);
                self.out.extend_from_slice(text.as_bytes());
            }
            "bytes" | "records" => self.length(Some(0), 4),
            "uuid" => match index {
                Some(index) => self.out.extend_from_slice(&(!(index as u128)).to_be_bytes()),
                None => self.out.extend_from_slice(self.topic_id.as_bytes()),
            },
            // This requests optional parts of the response, and sets `validate_only`.
            "bool" => self.out.push(u8::from(name != "allow_auto_topic_creation")),
            "float64" => self.out.extend_from_slice(&1_f64.to_be_bytes()),
            "int8" => self.integer(field, index, 1),
            "int16" | "uint16" => self.integer(field, index, 2),
            "int32" => self.integer(field, index, 4),
            "int64" => self.integer(field, index, 8),
            _ => {
                self.out.extend((field.is_nullable && !field.is_array).then_some(1));
                self.fields(&field.fields, path, index);
            }
        }
    }

    fn integer(&mut self, field: &Field, index: Option<usize>, width: usize) {
        let value = match (field.name.as_str(), index) {
            ("acks" | "num_partitions" | "replication_factor", _) => 1,
            ("resource_type", _) => 2,
            (name, _) if name.ends_with("timeout_ms") => 10_000,
            (name, Some(index)) if name.contains("partition") || field.is_array => {
                i64::try_from(index).expect("a small index")
            }
            _ => field.default.unwrap_or(0),
        };
        self.out.extend_from_slice(&value.to_be_bytes()[8 - width..]);
    }

    /// Writes a length, or null. `width` is its size in versions that are not flexible.
    fn length(&mut self, length: Option<usize>, width: usize) {
        if !self.is_flexible {
            let length = length.map_or(u64::MAX, |length| length as u64);
            return self.out.extend_from_slice(&length.to_be_bytes()[8 - width..]);
        }
        let mut rest = length.map_or(0, |length| length + 1);
        while rest >= 0x80 {
            self.out.push(rest.to_le_bytes()[0] | 0x80);
            rest >>= 7;
        }
        self.out.push(rest.to_le_bytes()[0]);
    }
}
