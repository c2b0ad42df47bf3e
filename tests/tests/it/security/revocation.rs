//! A request that waits is authorized again before it returns data.

use broker_security::{Operation, Resource};
use protocol_codec::messages::{
    api_versions, create_acls, delete_acls, describe_groups, fetch, join_group, share_fetch,
    sync_group,
};
use protocol_codec::wire::Records;
use protocol_codec::{ErrorCode, StrBytes};
use tests::barnabas::{Barnabas, Node};
use tests::client::Client;
use tests::configs::{self, BROKER};
use tests::coordinator::{GROUP_KEY_TYPE, eventually, is_transient, wait_for_coordinator};
use tests::ports::free_port;
use tests::process::TEST_TIMEOUT;
use tests::secured::{Secured, password};
use tests::share_member::{Acknowledge, ShareMember, acquired, start_from_earliest};
use tests::topics::create_topic;

use super::decompression::{append, plain_batch};

const LITERAL: i8 = 3;
const ALLOW: i8 = 3;

/// Configs that make the internal topics quick to create.
pub(super) const SMALL_INTERNAL_TOPICS: [(&str, &str); 3] = [
    ("offsets.topic.num.partitions", "1"),
    ("share.coordinator.state.topic.num.partitions", "1"),
    ("transaction.state.log.num.partitions", "1"),
];

/// Creates an ACL that allows `user` one operation on one resource.
pub(crate) fn grant(admin: &mut Client, user: &str, operation: Operation, resource: Resource<'_>) {
    let creations = vec![create_acls::AclCreation {
        resource_type: resource.kind().code(),
        resource_name: resource.name().into(),
        resource_pattern_type: LITERAL,
        principal: format!("User:{user}").into(),
        host: "*".into(),
        operation: operation.code(),
        permission_type: ALLOW,
    }];
    let response = admin.call(3, &create_acls::Request { creations });
    assert_eq!(response.results[0].error_code, 0, "{response:?}");
}

/// A node that logs each authorization, so that a test knows when a request has passed its first check.
struct Fixture {
    broker: Barnabas,
    admin: Client,
    secured: Secured,
    _node: Node,
}

impl Fixture {
    fn start(configure: impl FnOnce(Node) -> Node) -> Self {
        let secured = Secured::new("SASL_PLAINTEXT")
            .with_authorizer()
            .with("barnabas.log.level", "info,kafka.authorizer.logger=debug");
        let node =
            SMALL_INTERNAL_TOPICS.iter().fold(secured.node(), |node, (k, v)| node.with(k, v));
        let node = configure(node);
        let broker = node.start();
        let admin = Client::connect_as(&secured.admin(), &broker.bootstrap());
        Self { broker, admin, secured, _node: node }
    }

    fn connect(&self, user: &str) -> Client {
        Client::connect_as(&self.secured.access(user), &self.broker.bootstrap())
    }

    /// Calls `send`, and waits until the broker has authorized `api` on `resource` for `user`.
    fn until_authorized(
        &mut self,
        user: &str,
        api: &str,
        resource: Resource<'_>,
        send: impl FnOnce(),
    ) {
        let operation = if resource == Resource::Cluster { "CLUSTER_ACTION" } else { "READ" };
        let line = format!(
            "User:{user} is Allowed operation = {operation} from host = 127.0.0.1 on resource = {:?}:LITERAL:{} \
             for request = {api}",
            resource.kind(),
            resource.name(),
        );
        let before = self.broker.process().output().matches(&line).count();
        send();
        let _ = self.broker.process().wait_for_nth_line(&line, before, TEST_TIMEOUT);
    }

    /// Deletes the ACLs of a resource.
    fn revoke(&mut self, resource: Resource<'_>) {
        const ANY: i8 = 1;
        let filters = vec![delete_acls::DeleteAclsFilter {
            resource_type_filter: resource.kind().code(),
            resource_name_filter: Some(resource.name().into()),
            pattern_type_filter: LITERAL,
            principal_filter: None,
            host_filter: None,
            operation: ANY,
            permission_type: ANY,
        }];
        let response = self.admin.call(3, &delete_acls::Request { filters });
        assert_eq!(response.filter_results[0].matching_acls.len(), 1, "{response:?}");
    }

    /// Creates a topic and a share group named `name`, which `user` may read.
    fn create_queue(&mut self, user: &str, name: &str) {
        let _ = create_topic(&mut self.admin, name, 1, &[]);
        start_from_earliest(&mut self.admin, name);
        grant(&mut self.admin, user, Operation::Read, Resource::Topic(name));
        grant(&mut self.admin, user, Operation::Read, Resource::Group(name));
    }

    /// Produces a record while `member` waits, and returns the member's response. Asserts that the record is still
    /// available for its first delivery.
    fn produce_for(
        &mut self,
        mut member: ShareMember,
        name: &str,
    ) -> Option<share_fetch::Response> {
        append(&mut self.admin, name, plain_batch(&[b"secret"]));
        let response = member.finish_waiting();
        assert_eq!(response.as_ref().map_or(0, acquired), 0, "{name}");
        let client = self.connect("admin");
        let delivered =
            ShareMember::join(&mut self.admin, client, name, 1).get(Acknowledge::Accept);
        let record = &delivered.responses[0].partitions[0].acquired_records[0];
        assert_eq!((record.first_offset, record.delivery_count), (0, 1), "{name}");
        response
    }

    /// Returns a member of a new share group whose ShareFetch has been authorized and waits.
    fn waiting_member(&mut self, user: &str, name: &str) -> ShareMember {
        self.create_queue(user, name);
        let client = self.connect(user);
        let mut member = ShareMember::join(&mut self.admin, client, name, 0);
        self.until_authorized(user, "ShareFetch", Resource::Topic(name), || member.start_waiting());
        member
    }
}

fn plain_users(users: &[&str]) -> String {
    let users = users.iter().map(|user| format!(" user_{user}=\"{}\"", password(user)));
    let users = users.collect::<String>();
    let own = password("node");
    let module = "org.apache.kafka.common.security.plain.PlainLoginModule";
    format!("{module} required username=\"node\" password=\"{own}\"{users};")
}

#[test]
fn a_waiting_share_fetch_acquires_nothing_after_its_acls_are_deleted() {
    let mut fixture = Fixture::start(|node| node);
    let member = fixture.waiting_member("alice", "a");
    fixture.revoke(Resource::Topic("a"));
    let response = fixture.produce_for(member, "a").unwrap();
    let error = response.responses[0].partitions[0].error_code;
    assert_eq!(error, ErrorCode::TopicAuthorizationFailed.code());

    let member = fixture.waiting_member("alice", "b");
    fixture.revoke(Resource::Group("b"));
    let response = fixture.produce_for(member, "b").unwrap();
    assert_eq!(response.error_code, ErrorCode::GroupAuthorizationFailed.code());
}

#[test]
fn a_waiting_share_fetch_acquires_nothing_after_its_user_is_deleted() {
    let mut fixture = Fixture::start(|node| node);
    let member = fixture.waiting_member("bob", "a");
    let key = "listener.name.sasl_plaintext.plain.sasl.jaas.config";
    configs::set(&mut fixture.admin, (BROKER, "1"), &[(key, &plain_users(&["node", "admin"]))]);
    assert_eq!(fixture.produce_for(member, "a"), None);
}

#[test]
fn a_waiting_share_fetch_acquires_nothing_after_its_sasl_session_expires() {
    let short = format!("127.0.0.1:{}", free_port());
    let quorum = free_port();
    let mut fixture = Fixture::start(|node| {
        let main = node.bootstrap();
        let listeners =
            format!("SASL_PLAINTEXT://{main},SHORT://{short},CONTROLLER://127.0.0.1:{quorum}");
        let protocols =
            "SASL_PLAINTEXT:SASL_PLAINTEXT,SHORT:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT";
        node.with("listeners", &listeners)
            .with("listener.security.protocol.map", protocols)
            .with("listener.name.short.sasl.enabled.mechanisms", "PLAIN")
            .with("listener.name.short.plain.sasl.jaas.config", &plain_users(&["alice"]))
            .with("listener.name.short.plain.connections.max.reauth.ms", "1000")
    });
    fixture.create_queue("alice", "a");
    let access = fixture.secured.access("alice");
    // The first assignment is slow, so it must not count against the session.
    let client = fixture.connect("admin");
    let _ = ShareMember::join(&mut fixture.admin, client, "a", 0);
    let client = Client::connect_as(&access, &short);
    let mut member = ShareMember::join(&mut fixture.admin, client, "a", 0);
    member.start_waiting();
    // The broker closes a later connection once that session has expired too.
    let mut probe = Client::connect_as(&access, &short);
    let is_closed = || probe.try_call(0, &api_versions::Request::default()).is_none().then_some(());
    assert!(eventually(is_closed).is_some());
    let _ = fixture.produce_for(member, "a");
}

fn fetch_request(topic: fetch::FetchTopic) -> fetch::Request {
    let partition = fetch::FetchPartition { partition_max_bytes: 1 << 20, ..Default::default() };
    let topics = vec![fetch::FetchTopic { partitions: vec![partition], ..topic }];
    fetch::Request { min_bytes: 1, topics, ..Default::default() }
}

#[test]
fn a_waiting_fetch_returns_no_records_after_its_acls_are_deleted() {
    let mut fixture = Fixture::start(|node| node);
    let mut alice = fixture.connect("alice");
    let topic_id = create_topic(&mut fixture.admin, "t", 1, &[]).topic_id;
    let request = fetch_request(fetch::FetchTopic { topic_id, ..Default::default() });

    // A consumer's incremental fetch does not name the topic.
    grant(&mut fixture.admin, "alice", Operation::Read, Resource::Topic("t"));
    let session_id =
        alice.call(15, &fetch::Request { session_epoch: 0, ..request.clone() }).session_id;
    let incremental = fetch::Request {
        session_id,
        session_epoch: 1,
        max_wait_ms: 600_000,
        topics: Vec::new(),
        ..request.clone()
    };
    fixture
        .until_authorized("alice", "Fetch", Resource::Topic("t"), || alice.send(15, &incremental));
    fixture.revoke(Resource::Topic("t"));
    append(&mut fixture.admin, "t", plain_batch(&[b"secret"]));
    let response = alice.receive::<fetch::Request>(15).unwrap();
    let error = response.responses[0].partitions[0].error_code;
    assert_eq!(error, ErrorCode::TopicAuthorizationFailed.code());

    // A follower must present the epoch of a registered broker, which is a small number here.
    grant(&mut fixture.admin, "alice", Operation::ClusterAction, Resource::Cluster);
    let mut follower = request;
    follower.replica_state.replica_id = 1;
    follower.topics[0].partitions[0].fetch_offset = 1;
    let is_registered = |epoch| {
        follower.replica_state.replica_epoch = epoch;
        alice.call(15, &follower).responses[0].partitions[0].error_code == 0
    };
    assert!((0..100).any(is_registered));
    // The broker shortens the wait of followers for a while after partitions have changed.
    follower.max_wait_ms = 600_000;
    let denied = eventually(|| {
        fixture.until_authorized("alice", "Fetch", Resource::Cluster, || alice.send(15, &follower));
        fixture.revoke(Resource::Cluster);
        append(&mut fixture.admin, "t", plain_batch(&[b"secret"]));
        let response = alice.receive::<fetch::Request>(15).unwrap();
        let partition = &response.responses[0].partitions[0];
        assert_eq!(partition.records.as_ref().map_or(0, Records::len), 0);
        follower.topics[0].partitions[0].fetch_offset += 1;
        grant(&mut fixture.admin, "alice", Operation::ClusterAction, Resource::Cluster);
        Some(partition.error_code).filter(|error| *error != 0)
    });
    assert_eq!(denied, Some(ErrorCode::TopicAuthorizationFailed.code()));
}

fn join_request(group: &str, member_id: StrBytes) -> join_group::Request {
    let protocol = join_group::JoinGroupRequestProtocol { name: "p".into(), ..Default::default() };
    join_group::Request {
        group_id: group.into(),
        session_timeout_ms: 600_000,
        rebalance_timeout_ms: 600_000,
        member_id,
        protocol_type: "test".into(),
        protocols: vec![protocol],
        ..Default::default()
    }
}

/// Makes the admin the leader of a new group, and lets `alice` start a rebalance that waits for the leader. Returns the
/// leader's next JoinGroup request.
fn start_rebalance(fixture: &mut Fixture, alice: &mut Client, group: &str) -> join_group::Request {
    let admin = &mut fixture.admin;
    let join = join_request(group, StrBytes::default());
    grant(admin, "alice", Operation::Read, Resource::Group(group));
    wait_for_coordinator(admin, GROUP_KEY_TYPE, group);
    let leader = eventually(|| {
        Some(admin.call(3, &join)).filter(|response| !is_transient(response.error_code))
    });
    let leader = leader.unwrap();
    alice.send(3, &join);
    let describe = describe_groups::Request { groups: vec![group.into()], ..Default::default() };
    let has_joined = || (admin.call(5, &describe).groups[0].members.len() == 2).then_some(());
    assert!(eventually(has_joined).is_some());
    join_request(group, leader.member_id)
}

#[test]
fn a_waiting_join_group_is_denied_after_its_acls_are_deleted() {
    let mut fixture = Fixture::start(|node| node);
    let mut alice = fixture.connect("alice");
    let rejoin = start_rebalance(&mut fixture, &mut alice, "g");
    fixture.revoke(Resource::Group("g"));
    assert_eq!(fixture.admin.call(3, &rejoin).error_code, 0);
    let response = alice.receive::<join_group::Request>(3).unwrap();
    assert_eq!(response.error_code, ErrorCode::GroupAuthorizationFailed.code());
    assert_eq!(&*response.leader, "");
}

#[test]
fn a_waiting_sync_group_is_denied_after_its_acls_are_deleted() {
    let mut fixture = Fixture::start(|node| node);
    let mut alice = fixture.connect("alice");
    let rejoin = start_rebalance(&mut fixture, &mut alice, "g");
    let leader = fixture.admin.call(3, &rejoin);
    let member_id = alice.receive::<join_group::Request>(3).unwrap().member_id;
    let sync = sync_group::Request {
        group_id: "g".into(),
        generation_id: leader.generation_id,
        member_id: member_id.clone(),
        ..Default::default()
    };
    fixture.until_authorized("alice", "SyncGroup", Resource::Group("g"), || alice.send(3, &sync));
    fixture.revoke(Resource::Group("g"));
    let assignment =
        sync_group::SyncGroupRequestAssignment { member_id, assignment: "secret".into() };
    let assign =
        sync_group::Request { member_id: leader.member_id, assignments: vec![assignment], ..sync };
    assert_eq!(fixture.admin.call(3, &assign).error_code, 0);
    let response = alice.receive::<sync_group::Request>(3).unwrap();
    assert_eq!(response.error_code, ErrorCode::GroupAuthorizationFailed.code());
    assert!(response.assignment.is_empty());
}
