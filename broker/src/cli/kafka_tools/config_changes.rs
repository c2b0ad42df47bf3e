//! Parses the changes for `kafka-configs --alter` and formats its confirmation.

use std::path::Path;

use broker_admin::configs::AlterConfigOp;
use node_common::java_text;

use super::configs::EntityType;
use crate::cli::access::ClientAccess;
use crate::cli::failure::Failure;
use crate::cli::style::escape_cell;

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct ConfigChanges {
    pub(super) set: Vec<(String, String)>,
    pub(super) unset: Vec<String>,
}

impl ConfigChanges {
    pub(super) fn read(
        added: Option<&str>,
        file: Option<&Path>,
        deleted: &[String],
    ) -> Result<Self, Failure> {
        let mut set = match file {
            Some(file) => ClientAccess::properties(file).map_err(Failure::new)?,
            None => Vec::new(),
        };
        set.extend(added.map(settings).transpose().map_err(Failure::new)?.unwrap_or_default());
        Ok(Self { set, unset: deleted.iter().map(|key| key.trim().to_owned()).collect() })
    }

    pub(super) fn is_empty(&self) -> bool {
        self.set.is_empty() && self.unset.is_empty()
    }

    pub(super) fn as_configs(&self) -> Vec<AlterConfigOp> {
        let set =
            self.set.iter().map(|(key, value)| AlterConfigOp::Set(key.clone(), value.clone()));
        set.chain(self.unset.iter().map(|key| AlterConfigOp::Unset(key.clone()))).collect()
    }
}

/// Parses `key=value,key=[value,value]`. Commas inside brackets are part of the value.
fn settings(text: &str) -> Result<Vec<(String, String)>, String> {
    let mut depth = 0_i32;
    let parts = text.split(|c| {
        match c {
            '[' => depth += 1,
            ']' => depth -= 1,
            _ => {}
        }
        c == ',' && depth == 0
    });
    let pair = |part: &str| match part.split_once('=') {
        Some((key, value)) => {
            Ok((key.trim().to_owned(), java_text::trim(&value.replace(['[', ']'], "")).to_owned()))
        }
        // Do not print the text, because it may be part of a password.
        None => Err("invalid --add-config; expected KEY=VALUE,KEY=[VALUE,VALUE]".to_owned()),
    };
    parts.map(pair).collect()
}

pub(super) fn completed(kind: EntityType, name: &str) -> String {
    match name {
        "" => format!("Completed updating default config for {}s in the cluster.\n", kind.noun()),
        name => format!("Completed updating config for {} {}.\n", kind.noun(), escape_cell(name)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commas_in_brackets_belong_to_the_value() {
        let text =
            "a=1, cleanup.policy=[compact,delete],c=,SCRAM-SHA-256=[iterations=8192,password=x=y]";
        let read = settings(text).unwrap();
        let read: Vec<_> = read.iter().map(|(key, value)| (&**key, &**value)).collect();
        let scram = ("SCRAM-SHA-256", "iterations=8192,password=x=y");
        assert_eq!(read, [("a", "1"), ("cleanup.policy", "compact,delete"), ("c", ""), scram]);
        assert!(settings("a=1,secret").is_err_and(|message| !message.contains("secret")));
    }
}
