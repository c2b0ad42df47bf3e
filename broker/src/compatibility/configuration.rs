//! Generates `docs/reference/configuration.md` from the config table, with the same descriptions that the broker shows.

use std::fmt::Write as _;

use broker_config::table;
use broker_config::table::{ConfigKey, OWN_PREFIX, Scope, Support};
use broker_config::value::allowed;

use super::{compare, header};

/// The extra column of a section's table, in addition to the key, default, values and description.
#[derive(Clone, Copy)]
enum ExtraColumn {
    /// The dynamic update mode.
    Update,
    /// The broker keys that provide the default for a topic config.
    BrokerKeys,
    None,
}

fn document() -> String {
    let mut page = header("Configuration");
    page.push_str(
        "Barnabas uses Kafka's config keys, plus its own that begin with `barnabas.`. `barnabas \
         config explain KEY` prints the description of a key, and `barnabas config check \
         server.properties` validates a file.\n\n- **Static configs** come from a \
         `server.properties` file, from environment variables such as `KAFKA_LOG_DIRS` for \
         `log.dirs`, and from `--override KEY=VALUE`. Later sources take precedence.\n- **Dynamic \
         configs** are changed with `barnabas config set` or `kafka-configs.sh --alter`. \
         `per-broker` keys are set for one broker at a time, `cluster-wide` keys for one broker \
         or for all, and `read-only` keys require a restart.\n- **Topic configs** override the \
         broker key that is listed next to them.\n- The prefix `listener.name.NAME.` limits a \
         TLS, SASL or connection key to the listener NAME.\n- A key that is **not applicable** \
         is validated and shown, but has no effect. A node that starts \
         with such a key logs a warning with the reason.\n\n",
    );
    topics(&mut page);
    brokers(&mut page);
    others(&mut page);
    page
}

fn keys(scope: Scope, treatment: Support) -> impl Iterator<Item = &'static ConfigKey> {
    let is_shown = move |key: &&ConfigKey| {
        let has_own_section = scope == Scope::Broker && key.name.starts_with(OWN_PREFIX);
        key.support == treatment && !key.internal && !has_own_section
    };
    table::keys(scope).filter(is_shown)
}

fn topics(page: &mut String) {
    page.push_str("## Topics\n\n");
    let acted = keys(Scope::Topic, Support::Implemented);
    section(page, "### Supported", "", acted, ExtraColumn::BrokerKeys);
    ignored(page, Scope::Topic, ExtraColumn::BrokerKeys);
    page.push_str(
        "`message.format.version`, `message.downconversion.enable` and \
         `message.timestamp.difference.max.ms` were removed in Kafka 4. As in Kafka, a request \
         that sets one fails with `INVALID_CONFIG`.\n\n",
    );
}

fn brokers(page: &mut String) {
    page.push_str("## Brokers\n\n");
    let own = table::keys(Scope::Broker).filter(|key| key.name.starts_with(OWN_PREFIX));
    section(page, "### Barnabas-specific keys", "", own, ExtraColumn::Update);
    let acted = keys(Scope::Broker, Support::Implemented);
    section(page, "### Supported", "", acted, ExtraColumn::Update);
    section(
        page,
        "### Read by the authorizer",
        "Kafka does not list these keys by default. `--describe` shows them if they are set.",
        table::AUTHORIZER_KEYS.iter(),
        ExtraColumn::Update,
    );
    section(
        page,
        "### Rejected",
        "These keys select Java plugins that affect security. The broker does not start with these \
         keys, unless their value is the default or has no effect.",
        keys(Scope::Broker, Support::Rejected),
        ExtraColumn::Update,
    );
    ignored(page, Scope::Broker, ExtraColumn::Update);
    page.push_str(
        "Keys that Kafka 4 removed (`zookeeper.*`, `password.encoder.*`, \
         `inter.broker.protocol.version`, `log.message.format.version` and so on) are ignored \
         with a warning. So are unknown keys, for which the warning suggests the closest known \
         key.\n\n",
    );
}

fn others(page: &mut String) {
    page.push_str("## Groups and client metrics\n\n");
    for (scope, title, note) in [
        (Scope::Group, "Groups", "`barnabas config set --group NAME` sets them."),
        (Scope::ClientMetrics, "Client metrics", "`barnabas client-metrics set` sets them."),
    ] {
        let acted = keys(scope, Support::Implemented);
        section(page, &format!("### {title}: supported"), note, acted, ExtraColumn::None);
        ignored(page, scope, ExtraColumn::None);
    }
}

/// Writes the section of the keys that are accepted and ignored.
fn ignored(page: &mut String, scope: Scope, column: ExtraColumn) {
    let introduction =
        "These keys tune parts of Kafka's implementation that Barnabas does not have.";
    section(page, "### Not applicable", introduction, keys(scope, Support::NotApplicable), column);
}

fn section<'a>(
    page: &mut String,
    title: &str,
    introduction: &str,
    keys: impl Iterator<Item = &'a ConfigKey>,
    column: ExtraColumn,
) {
    let mut keys: Vec<&ConfigKey> = keys.collect();
    keys.sort_by_key(|key| key.name);
    if keys.is_empty() {
        return;
    }
    let _ = write!(page, "{title} ({})\n\n", keys.len());
    if !introduction.is_empty() {
        let _ = write!(page, "{introduction}\n\n");
    }
    page.push_str(match column {
        ExtraColumn::Update => "| key | default | update | values | |\n|---|---|---|---|---|\n",
        ExtraColumn::BrokerKeys => {
            "| key | default | the broker's key | values | |\n|---|---|---|---|---|\n"
        }
        ExtraColumn::None => "| key | default | values | |\n|---|---|---|---|\n",
    });
    for key in keys {
        page.push_str(&row(key, column));
    }
    page.push('\n');
}

fn row(key: &ConfigKey, column: ExtraColumn) -> String {
    let default = match key.default {
        None if key.required => "(required)".to_owned(),
        None => "null".to_owned(),
        Some("") => "(empty)".to_owned(),
        Some(value) => format!("`{value}`"),
    };
    let more = match column {
        ExtraColumn::Update => format!(" {} |", key.update.name()),
        ExtraColumn::BrokerKeys => {
            let names: Vec<String> =
                key.broker_defaults.iter().map(|name| format!("`{name}`")).collect();
            format!(" {} |", names.join(", "))
        }
        ExtraColumn::None => String::new(),
    };
    let [values, doc] = [allowed(key).as_str(), key.doc].map(|text| text.replace('|', "\\|"));
    let reason = match key.reason {
        "" => String::new(),
        reason => format!(" **Reason:** {reason}"),
    };
    format!("| `{}` | {default} |{more} {values} | {doc}{reason} |\n", key.name)
}

#[test]
fn configuration_doc_is_up_to_date() {
    compare("configuration.md", &document());
}

#[test]
fn every_supported_key_is_documented() {
    let page = document();
    let all = [Scope::Broker, Scope::Topic, Scope::Group, Scope::ClientMetrics]
        .into_iter()
        .flat_map(table::keys);
    for key in all.filter(|key| key.support == Support::Implemented && !key.internal) {
        assert!(page.contains(&format!("\n| `{}` |", key.name)), "{}", key.name);
    }
}
