//! The properties of a Protobuf schema that distinguish it from others.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use prost_reflect::prost::Message as _;
use prost_reflect::prost_types::{DescriptorProto, EnumDescriptorProto};

use super::symbols::is_map_entry;
use super::{ProtoFile, decode, text};

impl ProtoFile {
    /// Returns the normalized text of the file and its imports, and the order of its messages.
    pub(crate) fn identity(&self) -> String {
        let mut out = self.normalized.to_string();
        push_positions(&decode(&self.descriptor).unwrap_or_default().message_type, &mut out);
        for (name, text) in &self.imports {
            out.extend(["\0", name.as_str(), "\0", &**text]);
        }
        out
    }

    /// Returns the tokens of any text, without its comments and layout.
    pub(crate) fn spelling(source: &str) -> String {
        text::tokens(source).collect::<Vec<_>>().join(" ")
    }

    /// Returns the names of the fields of the top-level messages.
    pub(crate) fn field_names(&self) -> Vec<String> {
        let messages = self.symbols.messages.iter().filter_map(|name| self.symbols.message(name));
        messages.flat_map(|it| it.fields.values()).map(|field| field.name.clone()).collect()
    }

    pub(crate) fn has_maps(&self) -> bool {
        self.normalized.contains(" map<")
    }

    /// Returns the parts of the descriptor that Karapace stores, in base64.
    pub(crate) fn without_options(&self) -> String {
        // Decoding discards the custom options of the file.
        let mut file = decode(&self.descriptor).unwrap_or_default();
        (file.service, file.extension) = Default::default();
        strip(&mut file.message_type, &mut file.enum_type);
        BASE64_STANDARD.encode(file.encode_to_vec())
    }
}

/// Appends the names in the order of their indexes. Map entries matter only if another message follows.
fn push_positions(messages: &[DescriptorProto], out: &mut String) {
    let count = messages.iter().rposition(|it| !is_map_entry(it)).map_or(0, |last| last + 1);
    for message in messages.iter().take(count) {
        out.extend([message.name(), "{"]);
        push_positions(&message.nested_type, out);
        out.push('}');
    }
}

fn strip(messages: &mut [DescriptorProto], enums: &mut [EnumDescriptorProto]) {
    for message in messages {
        (message.options, message.extension, message.extension_range) = Default::default();
        message.oneof_decl.iter_mut().for_each(|oneof| oneof.options = None);
        for field in &mut message.field {
            field.options = None;
            field.json_name = None;
        }
        strip(&mut message.nested_type, &mut message.enum_type);
    }
    for source in enums {
        (source.options, source.reserved_range, source.reserved_name) = Default::default();
    }
}
