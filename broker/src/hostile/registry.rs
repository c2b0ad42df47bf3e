//! Fuzz harness for the REST API of the schema registry, on a store in memory.
//!
//! Each line of an input is a request: the method, the target and the body, separated by spaces.

use broker_registry::rest::{self, Caller, Limits, Request};
use broker_registry::store::Store;
use broker_security::{Operation, Purpose, Resource};

const REGISTER: &str = r#"POST /subjects/a/versions {"schema":"{\"type\":\"fixed\",\"name\":\"F\",\"size\":1}","metadata":{"properties":{"k":"v"}}}"#;

const SEEDS: [&str; 9] = [
    "GET /\nGET /schemas/types\nGET /contexts\nGET /subjects?subjectPrefix=:*:&deleted=true\nGET /schemas?limit=1&offset=0",
    "GET /schemas/ids/1?fetchMaxId=true\nGET /schemas/ids/1/schema\nGET /schemas/ids/1/subjects\nGET /schemas/ids/1/versions",
    "GET /subjects/a/versions\nGET /subjects/a/versions/latest/schema\nGET /subjects/a/metadata?key=k&value=v",
    "DELETE /subjects/a/versions/1\nDELETE /subjects/a?permanent=true\nDELETE /contexts/.x",
    r#"POST /subjects/b/versions {"schema":"[\"F\"]","references":[{"name":"F","subject":"a","version":1}]}
GET /subjects/a/versions/1/referencedby"#,
    r#"PUT /config/b {"compatibility":"FULL_TRANSITIVE","alias":"a","defaultMetadata":{"tags":{}}}
GET /config/b?defaultToGlobal=true
POST /compatibility/subjects/b/versions/1?verbose=true {"schema":"\"int\""}
DELETE /config/b"#,
    r#"PUT /mode/:.x:c?force=true {"mode":"IMPORT"}
POST /contexts/.x/subjects/c/versions {"schemaType":"JSON","schema":"{}","id":7,"version":3}
GET /mode/:.x:c"#,
    r#"POST /subjects/p/versions?normalize=true {"schemaType":"PROTOBUF","schema":"message M { optional int32 a = 1; }"}
GET /subjects/p/versions/1?format=serialized"#,
    r#"POST /subjects/a%2Fb/versions {"schema":"\"int\""}
POST /subjects/a%2Fb {"schema":"\"int\""}"#,
];

/// Returns sequences of valid requests.
pub(super) fn seeds() -> Vec<Vec<u8>> {
    SEEDS.map(|requests| format!("{REGISTER}\n{requests}").into_bytes()).into()
}

/// Returns whether all requests succeeded. Panics if a record cannot be replayed, if a request that is not a successful write
/// has records, or if a caller without permissions can write.
pub(super) fn run(input: &[u8]) -> bool {
    let denied =
        Caller { principal: "denied", allows: &|_: Operation, _: Resource<'_>, _: Purpose| false };
    let admin =
        Caller { principal: "admin", allows: &|_: Operation, _: Resource<'_>, _: Purpose| true };
    let mut store = Store::default();
    let mut has_succeeded = true;
    for line in String::from_utf8_lossy(input).lines() {
        let mut parts = line.splitn(3, ' ');
        let [method, target, body] = [(); 3].map(|()| parts.next().unwrap_or_default());
        let request = Request::new(method, target, body);
        assert!(rest::handle(&store, &denied, request, Limits::default()).records.is_empty());
        let outcome = rest::handle(&store, &admin, request, Limits::default());
        let is_success = outcome.response.status < 300;
        assert!(outcome.records.is_empty() || (is_success && request.is_write()));
        for record in outcome.records {
            store.apply(&record.key, record.value.as_deref()).unwrap();
        }
        has_succeeded &= is_success;
    }
    has_succeeded
}
