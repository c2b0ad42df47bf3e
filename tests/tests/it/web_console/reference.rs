//! Compares the HTTP API reference with a running broker.

use std::collections::BTreeSet;

use serde_json::Value;
use tests::barnabas::Node;
use tests::coordinator::eventually;
use tests::environment::workspace;
use tests::ports::free_port;
use tests::secured::{AUTHORIZER, Secured};

use super::{http_request, status};

const PAGE: &str = "docs/reference/http-api.md";

/// The routes below `/api` that need neither a session nor write access.
const SESSION_ROUTES: [&str; 3] = ["GET /api/session", "POST /api/login", "POST /api/logout"];

/// The fields whose values depend on the machine, the time or the release. Only their types are compared.
const VARIABLE_FIELDS: &str = "clock_ms cluster_id delivery_ms directory documentation \
    explanation high_watermark host id lag last_contact_ms leader_epoch next_delivery_ms now_ms port \
    replicas_after replicas_before timestamp total_bytes usable_bytes used_bytes_after \
    used_bytes_before version \
    bytes_in bytes_out connections errors last_write_ms new_connections records_in requests time_ms";

/// A curl command of the page and its output.
struct Example {
    /// The method and the path template in the heading above it, if any.
    route: Option<String>,
    command: String,
    output: String,
}

fn examples() -> Vec<Example> {
    let page = std::fs::read_to_string(workspace().join(PAGE)).unwrap();
    let mut examples = Vec::new();
    for section in page.split("\n##") {
        let route = section.strip_prefix("# `").and_then(|rest| rest.split('`').next());
        let blocks: Vec<&str> = section.split("```").skip(1).step_by(2).collect();
        assert!(route.is_none() || !blocks.is_empty(), "{route:?} has no example");
        for pair in blocks.chunks(2) {
            let [command, output] = pair else { panic!("{pair:?} has no output") };
            let [command, output] =
                [command, output].map(|block| block.split_once('\n').unwrap().1.trim().to_owned());
            examples.push(Example { route: route.map(str::to_owned), command, output });
        }
    }
    assert!(examples.len() > 50, "only {} examples were found", examples.len());
    examples
}

fn documented_routes() -> BTreeSet<String> {
    examples().into_iter().filter_map(|example| example.route).collect()
}

/// Returns a request line for a route. The parameters keep their names as values.
fn request_line(route: &str) -> String {
    route.replace(['{', '}'], "")
}

fn with_console(node: Node) -> (Node, String) {
    let address = format!("127.0.0.1:{}", free_port());
    (node.with("barnabas.http.listeners", &format!("http://{address}")), address)
}

/// Interprets the options of curl that the page uses, so that the tests do not need the program.
fn curl(address: &str, command: &str, cookie_jar: &mut String) -> (u16, String) {
    let mut words = command.split('\'').enumerate().flat_map(|(index, part)| {
        if index % 2 == 1 { vec![part] } else { part.split_whitespace().collect() }
    });
    assert_eq!(words.next(), Some("curl"));
    let path = words.next().unwrap().strip_prefix("localhost:9644").unwrap();
    let mut method = "GET";
    let mut body = "";
    let mut cookie = "";
    let mut saves_cookie = false;
    let mut words = words.filter(|word| *word != "\\");
    while let Some(option) = words.next() {
        match (option, words.next().unwrap()) {
            ("--json", json) => {
                method = "POST";
                body = json;
            }
            ("--cookie", "cookies.txt") => cookie = cookie_jar.as_str(),
            ("--cookie-jar", "cookies.txt") => saves_cookie = true,
            other => panic!("unsupported option {other:?} in {command}"),
        }
    }
    let rest = format!(
        "Host: localhost\r\nCookie: {cookie}\r\nContent-Type: application/json\r\n\
         Content-Length: {}\r\n\r\n{body}",
        body.len()
    );
    let response = http_request(address, &format!("{method} {path}"), &rest);
    if saves_cookie {
        header(&response, "set-cookie").split(';').next().unwrap().clone_into(cookie_jar);
    }
    let status = response.split(' ').nth(1).unwrap().parse().unwrap();
    (status, response.split_once("\r\n\r\n").unwrap().1.to_owned())
}

fn header<'a>(response: &'a str, name: &str) -> &'a str {
    let value = response.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "));
    value.unwrap_or_else(|| panic!("the header {name} is missing: {response}"))
}

/// Returns whether the values are equal, except for variable fields and array elements that the page omits.
fn is_excerpt(field: &str, documented: &Value, actual: &Value) -> bool {
    match (documented, actual) {
        (Value::Object(documented), Value::Object(actual)) => {
            documented.len() == actual.len()
                && documented.iter().all(|(name, value)| {
                    actual.get(name).is_some_and(|actual| is_excerpt(name, value, actual))
                })
        }
        (Value::Array(documented), Value::Array(actual)) => documented
            .iter()
            .all(|value| actual.iter().any(|actual| is_excerpt(field, value, actual))),
        // The context before the reason can name any of the affected partitions.
        (Value::String(documented), Value::String(actual)) if field == "error" => {
            documented.rsplit(": ").next() == actual.rsplit(": ").next()
        }
        _ if VARIABLE_FIELDS.split(' ').any(|name| name == field) => {
            std::mem::discriminant(documented) == std::mem::discriminant(actual)
        }
        _ => documented == actual,
    }
}

fn run_examples(address: &str, with_session: bool) {
    let mut cookie_jar = String::new();
    for Example { command, output, .. } in examples() {
        if command.contains("--cookie") != with_session {
            continue;
        }
        let is_plan = command.contains(r#""goal""#);
        let is_change = command.contains("--json") && !is_plan;
        let mut last = String::new();
        let passed = eventually(|| {
            let (status, body) = curl(address, &command, &mut cookie_jar);
            let passed = match serde_json::from_str::<Value>(&output) {
                Ok(json) => {
                    let expected: &[u16] =
                        if json["error"].is_string() { &[404, 409] } else { &[200] };
                    expected.contains(&status)
                        && body.parse::<Value>().is_ok_and(|actual| is_excerpt("", &json, &actual))
                }
                Err(_) => status == 200 && body.contains(&output),
            };
            last = format!("status {status}: {body}");
            // A read can precede the effect of an earlier change, but a change must not be repeated.
            (passed || is_change).then_some(passed)
        });
        assert_eq!(passed, Some(true), "{command}\nreturned {last}\nbut {PAGE} has {output}");
    }
}

/// A router cannot list its routes, so the paths come from the source code and their methods from the broker.
#[test]
fn documents_exactly_the_served_routes() {
    let (node, address) = with_console(Node::new());
    let broker = node.start();
    let mut served = BTreeSet::new();
    for (file, text) in console_sources() {
        let prefix = if file.starts_with("api") { "/api" } else { "" };
        for call in text.split("\nmod tests {").next().unwrap().split(".route(").skip(1) {
            let literal = call.trim_start().strip_prefix('"').expect("the path is a literal");
            let path = format!("{prefix}{}", literal.split('"').next().unwrap());
            let line = request_line(&format!("TRACE {path}"));
            let response = http_request(&address, &line, "Host: localhost");
            let methods = header(&response, "allow").split(',').filter(|method| *method != "HEAD");
            served.extend(methods.map(|method| format!("{method} {path}")));
        }
    }
    let documented = documented_routes();
    let missing = &served - &documented;
    let unknown = &documented - &served;
    assert!(missing.is_empty(), "add these routes to {PAGE}: {missing:?}");
    assert!(unknown.is_empty(), "{PAGE} has routes that do not exist: {unknown:?}");
    broker.stop();
}

#[test]
fn examples_return_the_documented_responses() {
    let node = Node::new()
        .with("barnabas.http.write", "true")
        .with("authorizer.class.name", AUTHORIZER)
        .with("super.users", "User:ANONYMOUS");
    let (node, address) = with_console(node);
    let broker = node.start();
    run_examples(&address, false);
    broker.stop();
}

#[test]
fn api_routes_of_a_secured_node_need_a_session() {
    let secured = Secured::new("SASL_PLAINTEXT");
    let (node, address) = with_console(secured.node());
    let broker = node.start();
    run_examples(&address, true);
    for route in documented_routes() {
        let needs_session = route.contains(" /api/") && !SESSION_ROUTES.contains(&route.as_str());
        let is_protected = needs_session || route == "GET /metrics";
        let status = status(&address, &request_line(&route), "Host: localhost");
        assert_eq!(status == 401, is_protected, "{route} returned status {status}");
    }
    broker.stop();
}

#[test]
fn post_routes_need_write_access() {
    let (node, address) = with_console(Node::new());
    let broker = node.start();
    for route in documented_routes() {
        let is_read = route.ends_with("/records/page");
        if route.starts_with("POST") && !is_read && !SESSION_ROUTES.contains(&route.as_str()) {
            assert_eq!(status(&address, &request_line(&route), "Host: localhost"), 403, "{route}");
        }
    }
    broker.stop();
}

/// A misspelt or unsupported `dry_run` must not make the change.
#[test]
fn post_routes_reject_unknown_fields() {
    let (node, address) = with_console(Node::new().with("barnabas.http.write", "true"));
    let broker = node.start();
    let mut accepted = Vec::new();
    for Example { command, .. } in examples() {
        // The fields of a config change are config keys, which the cluster validates.
        if command.contains("'{") && !command.contains("/configs") {
            let command = command.replace("'{", r#"'{"dryrun": true, "#).replace("-jar", "");
            let (_, body) = curl(&address, &command, &mut String::new());
            if !body.contains("unknown field `dryrun`") {
                accepted.push(command);
            }
        }
    }
    assert!(accepted.is_empty(), "these requests were accepted: {accepted:#?}");
    broker.stop();
}

/// Returns the path below `src` and the content of each Rust file of the console.
fn console_sources() -> Vec<(String, String)> {
    let root = workspace().join("broker/tools/console/src");
    let mut pending = vec![root.clone()];
    let mut sources = Vec::new();
    while let Some(path) = pending.pop() {
        if path.is_dir() {
            pending.extend(path.read_dir().unwrap().map(|entry| entry.unwrap().path()));
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            let file = path.strip_prefix(&root).unwrap().display().to_string();
            sources.push((file, std::fs::read_to_string(path).unwrap()));
        }
    }
    sources
}
