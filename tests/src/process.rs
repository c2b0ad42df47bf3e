//! A child process whose output lines can be awaited.

use rustix::process::{Pid, Resource, Signal, getrlimit, kill_process, setrlimit};
use std::collections::VecDeque;
use std::io::{BufRead, BufReader, Read, Write};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::{Arc, Condvar, Mutex};
use std::time::{Duration, Instant};

/// The timeout of every wait in the tests. It is generous, because it is reached only on failure and a machine may be
/// ten times slower than a developer's.
pub const TEST_TIMEOUT: Duration = Duration::from_secs(180);

/// Number of most recent output lines that are kept.
const LINES_KEPT: usize = 2_000;

#[derive(Debug, Default)]
struct Output {
    lines: VecDeque<String>,
    dropped: usize,
    closed: usize,
}

/// A started process. Dropping it kills it.
#[derive(Debug)]
pub struct Process {
    name: String,
    child: Child,
    output: Arc<(Mutex<Output>, Condvar)>,
}

impl Process {
    /// Starts the command with its output captured and its standard input held open.
    ///
    /// # Panics
    /// If the program cannot be started.
    #[must_use]
    pub fn start(name: &str, command: &mut Command) -> Self {
        raise_open_file_limit();
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command
            .spawn()
            .unwrap_or_else(|error| panic!("cannot start {name} ({command:?}): {error}"));
        let output = Arc::new((Mutex::new(Output::default()), Condvar::new()));
        collect(child.stdout.take().expect("stdout is piped"), &output);
        collect(child.stderr.take().expect("stderr is piped"), &output);
        Self { name: name.to_owned(), child, output }
    }

    /// Returns the process ID.
    #[must_use]
    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Waits for a line that contains `text`, including lines that were already printed, and returns it.
    ///
    /// # Panics
    /// If the process exits first or the wait times out. The message includes the output.
    #[must_use]
    pub fn wait_for_line(&self, text: &str) -> String {
        self.wait_for_nth_line(text, 0, TEST_TIMEOUT)
    }

    /// Waits for a line that contains `text`, skipping the first `before` such lines.
    ///
    /// # Panics
    /// As [`Process::wait_for_line`].
    #[must_use]
    pub fn wait_for_nth_line(&self, text: &str, before: usize, timeout: Duration) -> String {
        let (lock, signal) = &*self.output;
        let deadline = Instant::now() + timeout;
        let mut output = lock.lock().expect("no reader panics");
        loop {
            if let Some(line) = output.lines.iter().filter(|l| l.contains(text)).nth(before) {
                return line.clone();
            }
            let left = deadline.saturating_duration_since(Instant::now());
            if output.closed == 2 || left.is_zero() {
                // Others may still want to read the output while this test fails.
                drop(output);
                panic!("{} never printed {text:?}. Its output:\n{}", self.name, self.output());
            }
            output = signal.wait_timeout(output, left).expect("no reader panics").0;
        }
    }

    /// Returns the last `LINES_KEPT` lines of standard output and standard error.
    #[must_use]
    pub fn output(&self) -> String {
        let output = self.output.0.lock().expect("no reader panics");
        output.lines.iter().map(|line| format!("{line}\n")).collect()
    }

    /// Returns whether the process is still running.
    #[must_use]
    pub fn is_running(&mut self) -> bool {
        self.child.try_wait().expect("a child can be waited for").is_none()
    }

    /// Sends SIGKILL and waits for the process to exit.
    pub fn kill(&mut self) {
        drop(self.child.kill());
        drop(self.child.wait());
    }

    /// Sends a signal. On Linux, SIGSTOP has taken effect on return, unless a disk blocks the main thread.
    ///
    /// # Panics
    /// If the process has already been reaped.
    pub fn signal(&self, signal: Signal) {
        let pid = i32::try_from(self.pid()).ok().and_then(Pid::from_raw);
        kill_process(pid.expect("a child has a process id"), signal)
            .expect("failed to signal the child");
        // The other threads keep running until the main thread is scheduled and receives the signal.
        let deadline = Instant::now() + TEST_TIMEOUT;
        while signal == Signal::STOP && self.is_main_thread_active() {
            assert!(Instant::now() < deadline, "{} has not stopped", self.name);
            std::thread::sleep(Duration::from_millis(1));
        }
    }

    fn is_main_thread_active(&self) -> bool {
        let stat =
            std::fs::read_to_string(format!("/proc/{}/stat", self.pid())).unwrap_or_default();
        stat.rsplit_once(") ").is_some_and(|(_, state)| state.starts_with(['R', 'S']))
    }

    /// Sends SIGTERM and waits for the process to exit.
    ///
    /// # Panics
    /// If it does not exit in time.
    #[must_use]
    pub fn terminate(&mut self) -> ExitStatus {
        self.signal(Signal::TERM);
        self.wait_for_end()
    }

    /// Writes a line to the standard input of the process.
    ///
    /// # Panics
    /// If the process has closed it.
    pub fn write_line(&mut self, line: &str) {
        let stdin = self.child.stdin.as_mut().expect("stdin is piped");
        writeln!(stdin, "{line}").expect("the process reads");
    }

    /// Closes standard input, waits until both output streams are closed and returns the exit status.
    ///
    /// # Panics
    /// If the process does not exit in time.
    #[must_use]
    pub fn wait_for_end(&mut self) -> ExitStatus {
        drop(self.child.stdin.take());
        let (lock, signal) = &*self.output;
        let deadline = Instant::now() + TEST_TIMEOUT;
        let mut output = lock.lock().expect("no reader panics");
        while output.closed < 2 {
            let left = deadline.saturating_duration_since(Instant::now());
            if left.is_zero() {
                drop(output);
                panic!("{} did not exit. Its output:\n{}", self.name, self.output());
            }
            output = signal.wait_timeout(output, left).expect("no reader panics").0;
        }
        drop(output);
        self.child.wait().expect("a child can be waited for")
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill();
    }
}

/// Raises the soft limit of this process. Concurrent tests exceed the default, which is 256 on macOS.
fn raise_open_file_limit() {
    let mut limit = getrlimit(Resource::Nofile);
    limit.current = storage::platform::open_files_max(limit.maximum);
    setrlimit(Resource::Nofile, limit).expect("a soft limit may be raised");
}

/// Reads a stream line by line into the shared output until it is closed.
fn collect(stream: impl Read + Send + 'static, output: &Arc<(Mutex<Output>, Condvar)>) {
    let output = Arc::clone(output);
    std::thread::spawn(move || {
        for line in BufReader::new(stream).split(b'\n') {
            let Ok(line) = line else { break };
            let mut held = output.0.lock().expect("no reader panics");
            if held.lines.len() == LINES_KEPT {
                held.lines.pop_front();
                held.dropped += 1;
            }
            held.lines.push_back(String::from_utf8_lossy(&line).into_owned());
            output.1.notify_all();
        }
        output.0.lock().expect("no reader panics").closed += 1;
        output.1.notify_all();
    });
}
