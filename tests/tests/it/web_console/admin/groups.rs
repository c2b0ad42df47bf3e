//! The group views: members, offset resets, deletion, and partial results in an outage.

use serde_json::{Value, json};
use tests::cluster::wait_until;
use tests::member::Member;
use tests::topics::create_topic;

use super::Fixture;

/// Returns the committed offsets of the two partitions of `orders`.
fn committed(fixture: &Fixture) -> Vec<i64> {
    let lag: Value = serde_json::from_str(&fixture.cli("group lag billing --json").ok()).unwrap();
    let partitions = lag[0]["topics"][0]["partitions"].as_array().unwrap();
    partitions.iter().map(|partition| partition["committed_offset"].as_i64().unwrap()).collect()
}

fn create_group(fixture: &Fixture, group: &str) {
    let request = json!({ "group": group, "to": "end", "topic": "orders" });
    fixture.admin.ok("POST /api/group/reset-offsets", &request);
}

fn check_delete_offsets(fixture: &mut Fixture) {
    create_group(fixture, "obsolete");
    fixture.browser.run(
        "await visit('#/groups/obsolete'); await having('main td', 'orders-0');
         await click('main button', 'Delete offsets'); await fill({ confirmation: 'obsolete' });
         await confirmDialog('Deleted the offsets'); await visit('#/groups');",
    );
    assert!(!fixture.cli("group lag obsolete").stdout.contains("orders"));
}

pub(super) fn check_members_reset_and_delete(fixture: &mut Fixture) {
    let _ = create_topic(&mut fixture.connect(1), "orders", 2, &[]);
    for partition in [0, 0, 0, 1, 1, 1] {
        let record = json!({ "partition": partition, "value": "order" });
        fixture.admin.ok("POST /api/topics/orders/records", &record);
    }
    create_group(fixture, "billing");
    let mut client = fixture.connect(fixture.cluster.coordinator("active", -1)).named("shipper");
    let mut member = Member::new("active", "member-1", "orders");
    wait_until("an assignment", || {
        member.heartbeat(&mut client);
        (member.count() == 2).then_some(())
    });
    let _ = fixture.cli("config set --group active share.record.lock.duration.ms=20000").ok();
    fixture.browser.run(
        "await visit('#/groups'); await having('main td a', 'billing'); await visit('#/groups/active');
         await having('main td', '20 seconds');
         const member = (await having('main tr', 'member-1')).textContent;
         if (!['shipper', '127.0.0.1', 'orders: 0, 1'].every((text) => member.includes(text))) throw new Error(member);
         await click('main button', 'Reset offsets'); await submit();
         await having('dialog .error', 'stop them first: shipper at 127.0.0.1'); await closeDialog();

         await visit('#/groups/billing'); await clickInRow('orders-1', 'Reset');
         await fill({ to: 'offset', offset: '99' }); await submit();
         await having('dialog .error', 'past the end of orders-1 (end offset 3)');
         await fill({ offset: '2' }); await showPreview('consumes up to 1 record again');",
    );
    assert_eq!(committed(fixture), [3, 3], "a preview must not commit");
    fixture.browser.run("await confirmDialog('Reset the offsets of 1 partition');");
    assert_eq!(committed(fixture), [3, 2]);
    fixture.browser.run(
        "await click('main button', 'Reset offsets'); await fill({ to: 'shift', shift: '-2' });
         await showPreview('consumes up to 4 records again'); await confirmDialog('of 2 partitions');",
    );
    assert_eq!(committed(fixture), [1, 0]);

    for (request, message) in [
        (json!({ "to": "end", "topic": "orders", "partitions": [2] }), "has no partition 2"),
        (json!({ "to": "end", "partitions": [0] }), "specify the topic"),
        (json!({ "to": "@99999999999999" }), "in the future"),
    ] {
        let mut request = request;
        request["group"] = json!("billing");
        fixture.admin.assert_error("POST /api/group/reset-offsets", &request, 400, message);
    }
    let active = json!({ "group": "active" });
    fixture.admin.assert_error("POST /api/group/delete", &active, 409, "active members");

    check_delete_offsets(fixture);
    create_group(fixture, "obsolete");
    fixture.browser.run(
        "await visit('#/groups/obsolete'); await having('main td', 'orders-0'); await click('main button', 'Delete…');
         await having('dialog .preview td', 'orders'); await fill({ confirmation: 'obsolete' });
         await confirmDialog('Deleted group obsolete'); await having('main td a', 'billing');",
    );
    assert!(!fixture.cli("group list").ok().contains("obsolete"));
    check_hostile_group_id(fixture);
}

/// A client must not be able to inject an option or a key press into a command that an administrator copies.
fn check_hostile_group_id(fixture: &mut Fixture) {
    create_group(fixture, "-bevil:1\u{15}'");
    // `visit` would record the command for a check that appends an option.
    fixture.browser.run(
        r#"await visit('#/groups/-bevil%3A1%15%27');
           await having('main .command', "barnabas group lag -- $'-bevil:1\\025\\047'");
           location.hash = '#/groups'; await having('main td a', 'billing');"#,
    );
}

/// Kills two nodes. The groups of the third must stay visible, with an explanation for the others.
pub(super) fn check_outage(fixture: &mut Fixture) {
    let find = |is_local: bool| {
        let mut names = (0..100).map(|number| format!("group-{number:02}"));
        names.find(|name| (fixture.cluster.coordinator(name, -1) == 1) == is_local).unwrap()
    };
    let local = find(true);
    let remote = find(false);
    create_group(fixture, &local);
    create_group(fixture, &remote);
    // Otherwise node 3 could help to fence node 2, which would move its partitions to node 1.
    fixture.cluster.freeze(3);
    fixture.cluster.kill(2);
    fixture.cluster.kill(3);
    let rows = fixture.browser.run(&format!(
        "await visit('#/groups'); await having('main .notice', 'coordinates are missing');
         await having('main .notice', 'Broker 1 has lost the active controller');
         await until(() => all('main tr').some((row) => /{local}.*unknown/.test(row.textContent))); return all('main tbody tr').map((row) => row.textContent).join();"
    ));
    assert!(!rows.as_str().unwrap().contains(&remote), "{rows}");
    fixture.browser.run(&format!(
        "await visit('#/cluster');
         await until(() => all('main tr').filter((row) => /unreachable|fenced/.test(row.textContent)).length === 2);
         await having('main tr', 'Broker 1online');
         await having('main .notice', 'offline brokers are unknown: 2, 3');
         await visit('#/cluster/transactions'); await having('main .notice', 'This list is incomplete');
         await visit('#/groups/{remote}'); await having('body', 'coordinator of group {remote} did not respond');"
    ));
}
