//! One member of a classic group.
//!
//! The IDs, client, timeouts, assignment and the selected protocol's metadata are persistent. Other protocols and
//! pending requests exist only in memory.

use std::collections::HashSet;

use bytes::Bytes;
use protocol_codec::coordinator_records::consumer_offsets::group_metadata::MemberMetadata;
use protocol_codec::messages::{describe_groups, join_group};
use protocol_codec::{ErrorCode, StrBytes};

use crate::group::context::Context;
use crate::group::event::{ClientInfo, Token};
use crate::runtime::owned::{owned_bytes, owned_str};

/// A protocol, such as an assignor, with the member's metadata for it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Protocol {
    pub(crate) name: StrBytes,
    pub(crate) metadata: Bytes,
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) struct ClassicMember {
    pub(crate) id: StrBytes,
    /// The identity of a static member across restarts.
    pub(crate) instance_id: Option<StrBytes>,
    pub(crate) client: ClientInfo,
    pub(crate) rebalance_timeout_ms: i32,
    pub(crate) session_timeout_ms: i32,
    /// In the member's order of preference.
    pub(crate) protocols: Vec<Protocol>,
    pub(crate) assignment: Bytes,
    /// The JoinGroup that waits for the join phase to end.
    pub(crate) awaiting_join: Option<Token>,
    /// The SyncGroup that waits for the leader's assignment.
    pub(crate) awaiting_sync: Option<Token>,
    /// Whether the member has no generation yet, and so cannot send heartbeats.
    pub(crate) is_new: bool,
}

impl ClassicMember {
    /// Creates a member from a JoinGroup request, copying the data out of the request frame.
    pub(crate) fn from_join(
        id: StrBytes,
        client: ClientInfo,
        request: &join_group::Request,
    ) -> Self {
        Self {
            id,
            instance_id: request.group_instance_id.as_ref().map(owned_str),
            client: ClientInfo { id: owned_str(&client.id), host: owned_str(&client.host) },
            rebalance_timeout_ms: request.rebalance_timeout_ms,
            session_timeout_ms: request.session_timeout_ms,
            protocols: owned_protocols(request),
            assignment: Bytes::new(),
            awaiting_join: None,
            awaiting_sync: None,
            is_new: true,
        }
    }

    pub(crate) fn from_record(protocol: Option<&StrBytes>, record: &MemberMetadata) -> Self {
        let mut member = Self {
            id: owned_str(&record.member_id),
            instance_id: None,
            client: ClientInfo::default(),
            rebalance_timeout_ms: 0,
            session_timeout_ms: 0,
            protocols: Vec::new(),
            assignment: Bytes::new(),
            awaiting_join: None,
            awaiting_sync: None,
            is_new: false,
        };
        member.replay(protocol, record);
        member
    }

    /// Applies a record, which has only the selected protocol. If that matches, the member keeps its other protocols
    /// for the next vote.
    pub(crate) fn replay(&mut self, protocol: Option<&StrBytes>, record: &MemberMetadata) {
        self.instance_id = record.group_instance_id.as_ref().map(owned_str);
        self.client =
            ClientInfo { id: owned_str(&record.client_id), host: owned_str(&record.client_host) };
        self.session_timeout_ms = record.session_timeout;
        // Records before version 1 have no rebalance timeout.
        self.rebalance_timeout_ms = match record.rebalance_timeout {
            -1 => record.session_timeout,
            timeout_ms => timeout_ms,
        };
        self.assignment = owned_bytes(&record.assignment);
        let chosen = protocol.cloned().unwrap_or_default();
        if !self.protocols.iter().any(|p| p.name == chosen && p.metadata == record.subscription) {
            let metadata = owned_bytes(&record.subscription);
            self.protocols = vec![Protocol { name: owned_str(&chosen), metadata }];
        }
    }

    pub(crate) fn to_record(&self, protocol: &str, assignment: Bytes) -> MemberMetadata {
        MemberMetadata {
            member_id: self.id.clone(),
            group_instance_id: self.instance_id.clone(),
            client_id: self.client.id.clone(),
            client_host: self.client.host.clone(),
            rebalance_timeout: self.rebalance_timeout_ms,
            session_timeout: self.session_timeout_ms,
            subscription: self.metadata(protocol),
            assignment,
        }
    }

    /// Returns the member's metadata for `protocol`, or empty bytes if it is unsupported.
    pub(crate) fn metadata(&self, protocol: &str) -> Bytes {
        let offered = self.protocols.iter().find(|p| &*p.name == protocol);
        offered.map(|p| p.metadata.clone()).unwrap_or_default()
    }

    pub(crate) fn offers(&self, protocol: &str) -> bool {
        self.protocols.iter().any(|p| &*p.name == protocol)
    }

    /// Returns the distinct protocol names in order of preference.
    pub(crate) fn protocol_names(&self) -> Vec<&StrBytes> {
        let mut seen = HashSet::with_capacity(self.protocols.len());
        let names = self.protocols.iter().map(|protocol| &protocol.name);
        names.filter(|name| seen.insert(*name)).collect()
    }

    /// Returns whether the request has identical protocols in the same order.
    pub(crate) fn matches(&self, request: &join_group::Request) -> bool {
        self.protocols.len() == request.protocols.len()
            && self
                .protocols
                .iter()
                .zip(&request.protocols)
                .all(|(mine, theirs)| mine.name == theirs.name && mine.metadata == theirs.metadata)
    }

    pub(crate) fn update(&mut self, request: &join_group::Request) {
        self.protocols = owned_protocols(request);
        self.rebalance_timeout_ms = request.rebalance_timeout_ms;
        self.session_timeout_ms = request.session_timeout_ms;
    }

    /// A member with a pending request cannot send heartbeats and needs none. New members are the exception, because
    /// their client may be gone.
    pub(crate) fn has_satisfied_heartbeat(&self) -> bool {
        !self.is_new && (self.awaiting_join.is_some() || self.awaiting_sync.is_some())
    }

    /// Returns the DescribeGroups entry. `protocol` is set, and metadata included, only while the group is stable.
    pub(crate) fn describe(&self, protocol: Option<&str>) -> describe_groups::DescribedGroupMember {
        describe_groups::DescribedGroupMember {
            member_id: self.id.clone(),
            group_instance_id: self.instance_id.clone(),
            client_id: self.client.id.clone(),
            client_host: self.client.host.clone(),
            member_metadata: protocol.map(|name| self.metadata(name)).unwrap_or_default(),
            member_assignment: self.assignment.clone(),
        }
    }

    /// Restarts the member's session timeout.
    pub(crate) fn renew_session(&self, ctx: &mut Context<'_>, group_id: &StrBytes) {
        ctx.set_session(group_id, &self.id, self.session_timeout_ms);
    }

    /// Cancels a removed member's session and fails its pending requests with `UNKNOWN_MEMBER_ID`. A live client
    /// rejoins as a new member.
    pub(super) fn on_removed(self, ctx: &mut Context<'_>, group_id: &StrBytes) {
        ctx.cancel_session(group_id, &self.id);
        if let Some(token) = self.awaiting_join {
            ctx.reply_join_error(token, &StrBytes::default(), ErrorCode::UnknownMemberId);
        }
        if let Some(token) = self.awaiting_sync {
            ctx.reply_sync_error(token, ErrorCode::UnknownMemberId);
        }
    }
}

fn owned_protocols(request: &join_group::Request) -> Vec<Protocol> {
    let protocols = request.protocols.iter();
    protocols
        .map(|p| Protocol { name: owned_str(&p.name), metadata: owned_bytes(&p.metadata) })
        .collect()
}

/// Returns the client's reason for joining or leaving, truncated and escaped for logging.
pub(crate) fn client_reason(reason: Option<&str>) -> String {
    const REASON_CHARS_MAX: usize = 255;
    match reason {
        None | Some("") => "client reason: not provided".to_owned(),
        Some(reason) => {
            let short: String = reason.chars().take(REASON_CHARS_MAX).collect();
            format!("client reason: {}", short.escape_debug())
        }
    }
}
