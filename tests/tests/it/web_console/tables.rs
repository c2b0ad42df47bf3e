//! The order of long lists, and what a table keeps when it is refreshed or narrow.

use serde_json::json;
use tests::barnabas::Node;
use tests::browser::Browser;
use tests::client::Client;
use tests::ports::free_port;
use tests::topics::create_topic;

use super::{commit, get_json, produce, status};

/// Returns a node that serves the console, and the console's address.
fn node_with_console() -> (Node, String) {
    let address = format!("127.0.0.1:{}", free_port());
    let node = Node::new()
        .with("barnabas.http.listeners", &format!("http://{address}"))
        .with("barnabas.http.write", "true")
        .with("offsets.topic.num.partitions", "1");
    (node, address)
}

#[test]
fn sorts_the_groups_of_all_pages_by_lag() {
    let (node, address) = node_with_console();
    let broker = node.start();
    let mut client = Client::connect(&broker.bootstrap());
    let _ = create_topic(&mut client, "orders", 1, &[]);
    produce(&mut client, "orders", &["a", "b", "c"]);
    // The last group is on the third page, and in the second batch that the node inspects.
    for number in 0..=100 {
        commit(&mut client, &format!("group-{number:03}"), if number == 100 { 0 } else { 3 });
    }
    for (query, group, lag) in [
        ("sort=-lag", "group-100", 3),
        ("sort=-time_lag_ms", "group-100", 3),
        ("sort=-lag&from=50", "group-049", 0),
        ("sort=lag&from=100", "group-100", 3),
        ("sort=-lag&search=group-09", "group-090", 0),
        ("sort=-group", "group-100", 3),
    ] {
        let list = get_json(&address, &format!("/api/groups?{query}"));
        let first = &list["groups"][0];
        let actual = json!([first["group"], first["lag"], list["warnings"]]);
        assert_eq!(actual, json!([group, lag, []]), "{query}");
    }
    assert_eq!(status(&address, "GET /api/groups?sort=age", "Host: localhost"), 400);
    broker.stop();
}

#[test]
#[ignore = "needs Chromium; run ./test full"]
fn tables_keep_the_focus_the_selection_and_the_order() {
    let (node, address) = node_with_console();
    let broker = node.start();
    let mut client = Client::connect(&broker.bootstrap());
    let _ = create_topic(&mut client, "orders", 1, &[]);
    produce(&mut client, "orders", &["a", "b", "c"]);
    commit(&mut client, "audit", 2);
    commit(&mut client, "billing", 1);
    let mut browser = Browser::open(&format!("http://{address}/#/groups"));
    browser.resize(820, 800);
    browser.run(
        "await click('th button', 'Lag'); await having('th[aria-sort=descending]', 'Lag');
         const link = await having('tbody tr:first-child a', 'billing');
         link.focus(); getSelection().selectAllChildren(link);",
    );
    commit(&mut client, "audit", 0);
    let kept = browser.run(
        "await having('tbody tr:first-child a', 'audit');
         return [document.activeElement.textContent, String(getSelection()), location.hash];",
    );
    assert_eq!(kept, json!(["billing", "billing", "#/groups?sort=-lag"]));

    let focused = browser.run(
        "location.hash = '#/groups/billing?partitions.sort=-committed_offset';
         await having('th[aria-sort=descending]', 'Committed');
         const button = await having('td button', 'Reset'); button.focus(); button.click();
         await until(() => !button.isConnected); await click('dialog button', 'Cancel');
         await until(() => !document.querySelector('dialog')); return document.activeElement.ariaLabel;",
    );
    assert_eq!(focused, "Reset orders-0");

    let width = browser.run(
        "location.hash = '#/topics/orders/records'; return (await having('.record td:last-child', 'a')).clientWidth;",
    );
    assert!(width.as_u64() >= Some(600), "a record's value has {width} px");
    browser.assert_no_page_errors();
    broker.stop();
}
