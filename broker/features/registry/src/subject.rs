//! Subject names and their contexts.
//!
//! A qualified subject is `:.context:name`, or only `name` in the default context. An empty name denotes the context itself.

/// The name of the default context.
pub const DEFAULT_CONTEXT: &str = ".";

/// Returns the context, with its leading dot, and the name within the context.
pub fn split(subject: &str) -> (&str, &str) {
    match subject.strip_prefix(':').filter(|rest| rest.starts_with('.')) {
        Some(rest) => rest.split_once(':').unwrap_or((rest, "")),
        None => (DEFAULT_CONTEXT, subject),
    }
}

/// Returns the qualified form of `subject`, which belongs to `context` unless it names its own.
pub fn qualify(context: &str, subject: &str) -> String {
    let (context, name) =
        if subject.starts_with(":.") { split(subject) } else { (context, subject) };
    if context == DEFAULT_CONTEXT && !name.starts_with(":.") {
        name.to_owned()
    } else {
        format!(":{context}:{name}")
    }
}

/// Returns the topic whose ACLs apply to `subject`, or `None` if it denotes a whole context.
pub fn topic(subject: &str) -> Option<&str> {
    let name = split(subject).1;
    let topic = name.strip_suffix("-value").or_else(|| name.strip_suffix("-key"));
    (!name.is_empty()).then_some(topic.unwrap_or(name))
}
