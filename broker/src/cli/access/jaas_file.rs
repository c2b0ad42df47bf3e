//! The `KafkaClient` section of the JAAS file in `KAFKA_OPTS`, which Kafka's tools use if `sasl.jaas.config` is absent.
//!
//! Only commands read it. A node's mirrors must not send the credentials in the node's own file to their sources.

use broker_client::properties::jaas_client_section;
use node_common::sasl_mechanism::SaslMechanism::{self, Gssapi, OauthBearer, Plain, ScramSha512};

/// Returns the section's login module for a mechanism as a value of `sasl.jaas.config`, if there is one.
///
/// # Errors
/// The file cannot be read or is malformed, or the module has a placeholder.
pub(super) fn client_config(mechanism: &str) -> Result<Option<String>, String> {
    let candidates: &[SaslMechanism] = match SaslMechanism::from_name(&mechanism.to_uppercase()) {
        // The Kerberos login finds its own module, because it also has other sources.
        None | Some(Gssapi) => return Ok(None),
        Some(OauthBearer) => &[OauthBearer],
        // Both modules provide only a user and a password.
        Some(Plain) => &[Plain, ScramSha512],
        Some(_) => &[ScramSha512, Plain],
    };
    let Some((path, section)) = jaas_client_section()? else { return Ok(None) };
    let mut modules = candidates.iter().map(|it| (it.module(), section.only(it.module())));
    let Some((class, module)) = modules.find(|(_, it)| !it.is_empty()) else { return Ok(None) };
    if module.has_placeholder() {
        return Err(format!(
            "{path}: a ${{...}} placeholder is not expanded in a JAAS file; write the value itself"
        ));
    }
    let option = |name| Some(format!(" {}={}", quoted(name), quoted(module.option(name)?)));
    let options: String = module.option_names().filter_map(option).collect();
    Ok(Some(format!("{class} required{options};")))
}

fn quoted(text: &str) -> String {
    let escaped = text.replace('\\', r"\\").replace('"', "\\\"");
    format!("\"{}\"", escaped.replace('\n', r"\n").replace('\r', r"\r"))
}
