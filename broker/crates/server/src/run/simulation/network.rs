//! The network: every request and response has its own delay, and may be lost, duplicated or held by a partition.
//!
//! A request is a closure that runs on the receiving node. It stays in flight after its caller has timed out, and
//! reaches whichever process runs on that node when it arrives.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use tokio::sync::{Notify, oneshot};
use tokio::task::spawn_local;
use tokio::time::{sleep, timeout};

use super::process::Process;
use super::world::{NODES_MAX, World};

/// The addresses of the active controller and of the clients. A broker's address is its node ID.
pub(super) const CONTROLLER: usize = NODES_MAX;
pub(super) const CLIENTS: usize = NODES_MAX + 1;

const LATENCY_MAX_MS: usize = 8;

/// The longest delay of a late message, which is longer than every timeout of the simulation.
const LATE_MAX_MS: usize = 6_000;

/// The longest time that TCP takes to retransmit a message after a partition has ended.
const RETRANSMIT_MAX_MS: usize = 1_500;

#[derive(Default)]
pub(super) struct Network {
    /// Messages are late, lost and duplicated only while this is set.
    pub(super) is_faulty: Cell<bool>,
    blocks: RefCell<Vec<Block>>,
    unblocked: Notify,
}

/// Holds the messages from one address to another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Block {
    pub(super) from: usize,
    pub(super) to: usize,
    /// False for a firewall that only stops the connections that `from` opens.
    pub(super) holds_responses: bool,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Route {
    pub(super) from: usize,
    pub(super) to: usize,
    pub(super) timeout: Duration,
    /// The request may be duplicated, and may arrive after the caller has timed out.
    pub(super) may_be_late: bool,
    /// Every third request is duplicated. This is for rare requests, which few message faults would hit.
    pub(super) is_often_duplicated: bool,
}

impl Route {
    pub(super) fn new(from: usize, to: usize, timeout_ms: u64) -> Self {
        Self {
            from,
            to,
            timeout: Duration::from_millis(timeout_ms),
            may_be_late: true,
            is_often_duplicated: false,
        }
    }
}

impl Network {
    pub(super) fn block(&self, blocks: &[Block]) {
        self.blocks.borrow_mut().extend(blocks);
    }

    pub(super) fn unblock(&self, is_over: impl Fn(&Block) -> bool) {
        self.blocks.borrow_mut().retain(|block| !is_over(block));
        self.unblocked.notify_waiters();
    }

    fn is_blocked(&self, from: usize, to: usize, is_request: bool) -> bool {
        let holds = |block: &Block| {
            (block.from, block.to) == (from, to) && (is_request || block.holds_responses)
        };
        self.blocks.borrow().iter().any(holds)
    }
}

impl World {
    fn has_message_fault(&self) -> bool {
        self.network.is_faulty.get() && self.below(1_000) < self.scenario.message_faults
    }

    /// Waits until one message has travelled from `from` to `to`.
    pub(super) async fn travel(&self, from: usize, to: usize, is_request: bool) {
        let is_late = from != to && self.has_message_fault();
        sleep(self.up_to(if is_late { LATE_MAX_MS } else { LATENCY_MAX_MS })).await;
        while self.network.is_blocked(from, to, is_request) {
            self.network.unblocked.notified().await;
            if !self.network.is_blocked(from, to, is_request) {
                sleep(self.up_to(RETRANSMIT_MAX_MS)).await;
            }
        }
    }

    /// Runs `handle` in the broker at `route.to`. Returns `None` on a timeout or a closed connection.
    pub(super) async fn call<T: 'static, F: Future<Output = T> + 'static>(
        self: &Rc<Self>,
        route: Route,
        handle: impl FnOnce(Rc<World>, Rc<Process>) -> F + Clone + 'static,
    ) -> Option<T> {
        let deliver = move |world: Rc<World>, caller| {
            let Some(process) = world.serving(route.to) else { return };
            process.clone().spawn(async move {
                let response = handle(world.clone(), process.clone()).await;
                world.after_step(&process);
                world.respond(route, caller, response).await;
            });
        };
        self.send(route, deliver).await
    }

    /// Calls `deliver` when the request arrives, and waits for the response.
    pub(super) async fn send<T: 'static>(
        self: &Rc<Self>,
        route: Route,
        deliver: impl FnOnce(Rc<World>, oneshot::Sender<T>) + Clone + 'static,
    ) -> Option<T> {
        let is_duplicated = self.has_message_fault()
            || route.is_often_duplicated && self.network.is_faulty.get() && self.one_in(3);
        if is_duplicated && route.may_be_late && route.from != route.to {
            let (world, deliver) = (self.clone(), deliver.clone());
            spawn_local(async move {
                sleep(world.up_to(LATE_MAX_MS)).await;
                world.travel(route.from, route.to, true).await;
                deliver(world, oneshot::channel().0);
            });
        }
        let (world, (caller, response)) = (self.clone(), oneshot::channel());
        spawn_local(async move {
            world.travel(route.from, route.to, true).await;
            if route.may_be_late || !caller.is_closed() {
                deliver(world, caller);
            }
        });
        timeout(route.timeout, response).await.ok()?.ok()
    }

    /// Sends the response to a request that came by `route`. A message fault may close the connection instead.
    pub(super) async fn respond<T>(&self, route: Route, caller: oneshot::Sender<T>, response: T) {
        if !caller.is_closed() && !self.has_message_fault() {
            self.travel(route.to, route.from, false).await;
            let _caller_gone = caller.send(response);
        }
    }
}
