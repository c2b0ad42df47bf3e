//! File descriptors, and the edge-triggered epoll that Tokio uses.

use std::collections::VecDeque;

use super::Kernel;
use super::scheduler::WaitReason;
use super::tcp::Socket;

pub(super) type Fd = libc::c_int;

/// Lower numbers are real descriptors. A number is never reused.
pub(super) const FIRST_FD: Fd = 1 << 24;

pub(super) struct Descriptor {
    pub(super) kind: Kind,
    /// The epoll instance that watches this descriptor, and the token of its events.
    watcher: Option<(Fd, u64)>,
}

pub(super) enum Kind {
    /// Holds the descriptors that have changed since the last wait.
    Epoll(VecDeque<Fd>),
    EventFd,
    Socket(Socket),
}

impl Kernel {
    pub(super) fn open(&mut self, kind: Kind) -> Fd {
        self.descriptors.push(Descriptor { kind, watcher: None });
        FIRST_FD + self.descriptors.len() as Fd - 1
    }

    pub(super) fn descriptor(&mut self, fd: Fd) -> &mut Descriptor {
        &mut self.descriptors[(fd - FIRST_FD) as usize]
    }

    fn changed(&mut self, epoll: Fd) -> &mut VecDeque<Fd> {
        let Kind::Epoll(changed) = &mut self.descriptor(epoll).kind else {
            panic!("descriptor {epoll} is not an epoll instance")
        };
        changed
    }

    pub(super) fn watch(&mut self, fd: Fd, watcher: Option<(Fd, u64)>) {
        self.descriptor(fd).watcher = watcher;
        self.notify(fd);
    }

    /// Reports to the watcher of `fd` that its readiness may have changed.
    pub(super) fn notify(&mut self, fd: Fd) {
        let Some((epoll, _)) = self.descriptor(fd).watcher else { return };
        let changed = self.changed(epoll);
        if !changed.contains(&fd) {
            changed.push_back(fd);
        }
        self.wake(WaitReason::Epoll(epoll));
    }

    pub(super) fn has_events(&mut self, epoll: Fd) -> bool {
        !self.changed(epoll).is_empty()
    }

    pub(super) fn next_event(&mut self, epoll: Fd) -> Option<libc::epoll_event> {
        loop {
            let fd = self.changed(epoll).pop_front()?;
            let Descriptor { kind, watcher } = self.descriptor(fd);
            let events = match kind {
                Kind::Socket(socket) => socket.readiness(),
                Kind::Epoll(_) | Kind::EventFd => libc::EPOLLIN,
            };
            if let Some((_, token)) = watcher.filter(|_| events != 0) {
                return Some(libc::epoll_event { events: events as u32, u64: token });
            }
        }
    }
}
