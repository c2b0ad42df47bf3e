//! A headless Chromium, driven by the DevTools protocol over a pipe.

mod accessibility;

use std::io::{BufRead as _, BufReader, Write as _};
use std::process::{Child, ChildStdin, Command, Stdio};
use std::sync::mpsc::{Receiver, channel};

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::environment::workspace;
use crate::process::TEST_TIMEOUT;

const PICTURE_BYTES_MAX: usize = 200_000;

/// JavaScript helpers for test scripts: waiting for an element, finding it by its text and typing into it.
const HELPERS: &str = r#"
const until = (look) => new Promise((resolve) => {
  const observer = new MutationObserver(() => again());
  const again = () => { const found = look(); if (found) { observer.disconnect(); resolve(found); } };
  observer.observe(document, { subtree: true, childList: true, characterData: true, attributes: true });
  again();
});
const all = (selector) => [...document.querySelectorAll(selector)];
const having = (selector, text) => until(() => all(selector).find((one) => one.textContent.includes(text)));
const type = (field, text) => { field.value = text; for (const kind of ["input", "change"]) field.dispatchEvent(new Event(kind, { bubbles: true })); };
const click = async (selector, text) => (await having(selector, text)).click();
const fill = async (values) => {
  for (const [name, value] of Object.entries(values)) {
    const field = await until(() => document.querySelector(`dialog [name="${name}"]`));
    if (field.type !== "checkbox") type(field, value);
    else if (field.checked !== value) field.click();
  }
};
const submit = async () => (await until(() => document.querySelector("dialog .submit:enabled"))).click();
const notified = (text) => having(".notification", text);
"#;

/// Runs before the scripts of each page, and collects its uncaught errors and content security policy violations.
const ERROR_COLLECTOR: &str = r#"
window.pageErrors = [];
addEventListener("error", (event) => pageErrors.push(`${event.message} at ${event.filename}:${event.lineno}`));
addEventListener("unhandledrejection", (event) => pageErrors.push(String(event.reason?.stack ?? event.reason)));
addEventListener("securitypolicyviolation", (event) => pageErrors.push(`${event.violatedDirective} at ${event.sourceFile}`));
"#;

/// A browser with one tab. Dropping it kills the process.
#[derive(Debug)]
pub struct Browser {
    process: Child,
    stdin: ChildStdin,
    messages: Receiver<Value>,
    tab: String,
    last_id: u64,
    _profile: TempDir,
}

impl Browser {
    /// Starts the browser and loads `address`.
    ///
    /// # Panics
    /// If Chromium is not found in `CHROMIUM` or the `PATH`, or the page does not load.
    #[must_use]
    pub fn open(address: &str) -> Self {
        let profile = tempfile::tempdir().expect("the temporary directory is writable");
        let program = std::env::var("CHROMIUM").unwrap_or_else(|_| "chromium".to_owned());
        let mut command = Command::new("sh");
        // Chromium uses descriptors 3 and 4 for the pipe.
        command.args(["-c", r#"exec "$0" "$@" 3<&0 4>&1 </dev/null >/dev/null 2>&1"#, &program]);
        command.args(["--headless", "--disable-gpu", "--disable-quic", "--no-first-run"]);
        command.args(["--disable-background-networking", "--disable-component-update"]);
        command.arg("--hide-scrollbars");
        command.args(["--disable-sync", "--remote-debugging-pipe", "--ignore-certificate-errors"]);
        command.arg(format!("--user-data-dir={}", profile.path().display()));
        if rustix::process::geteuid().is_root() {
            command.arg("--no-sandbox");
        }
        let mut process = command
            .arg("about:blank")
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .expect("failed to start a shell");
        let stdin = process.stdin.take().expect("stdin is piped");
        let stdout = process.stdout.take().expect("stdout is piped");
        let (sender, messages) = channel();
        std::thread::spawn(move || {
            for message in BufReader::new(stdout).split(0).map_while(Result::ok) {
                let message = serde_json::from_slice(&message).expect("Chromium sends JSON");
                if sender.send(message).is_err() {
                    return;
                }
            }
        });
        let mut browser =
            Self { process, stdin, messages, tab: String::new(), last_id: 0, _profile: profile };
        let targets = browser.call("Target.getTargets", json!({}));
        let targets = targets["targetInfos"].as_array().expect("a list of tabs");
        let tab = targets.iter().find(|target| target["type"] == "page").expect("a tab");
        let attach = json!({ "targetId": tab["targetId"], "flatten": true });
        let session = browser.call("Target.attachToTarget", attach)["sessionId"].clone();
        browser.tab = session.as_str().expect("a session").to_owned();
        browser.call("Page.enable", json!({}));
        browser.call("Page.addScriptToEvaluateOnNewDocument", json!({ "source": ERROR_COLLECTOR }));
        browser.load(address);
        browser
    }

    /// Loads `address`, which must differ from the current one in more than its fragment.
    ///
    /// # Panics
    /// If the page does not load.
    pub fn load(&mut self, address: &str) {
        self.call("Page.navigate", json!({ "url": address }));
        self.wait_for("Page.loadEventFired");
    }

    /// Clicks the element that matches `selector`, and waits for the page that it leads to.
    ///
    /// # Panics
    /// If the element does not appear, or no page loads.
    pub fn follow(&mut self, selector: &str) {
        self.run(&format!(
            "const link = await having({selector:?}, ''); setTimeout(() => link.click());"
        ));
        self.wait_for("Page.loadEventFired");
    }

    /// Sets the size of the viewport in CSS pixels.
    pub fn resize(&mut self, width: u32, height: u32) {
        let size =
            json!({ "width": width, "height": height, "deviceScaleFactor": 1, "mobile": false });
        self.call("Emulation.setDeviceMetricsOverride", size);
    }

    /// Checks the page for uncaught errors and content security policy violations.
    ///
    /// # Panics
    /// If there was one since the page was loaded.
    pub fn assert_no_page_errors(&mut self) {
        assert_eq!(self.run("return pageErrors;"), json!([]));
    }

    /// Runs `script` as the body of an async function in the page, and returns its result.
    ///
    /// # Panics
    /// If the script throws or times out.
    pub fn run(&mut self, script: &str) -> Value {
        let expression = format!("(async () => {{ {HELPERS} {script} }})()");
        let parameters =
            json!({ "expression": expression, "awaitPromise": true, "returnByValue": true });
        let mut response = self.call("Runtime.evaluate", parameters);
        assert!(response.get("exceptionDetails").is_none(), "{script}: {response}");
        response["result"]["value"].take()
    }

    /// Saves a screenshot to `docs/pictures`.
    ///
    /// # Panics
    /// If the screenshot fails, or is too large for the documentation.
    pub fn screenshot(&mut self, name: &str, height: u32) {
        self.resize(1280, height);
        // Charts adapt to the new size in the next frame.
        self.run("for (const _ of [1, 2]) await new Promise(requestAnimationFrame);");
        let picture = self.call("Page.captureScreenshot", json!({ "format": "png" }));
        let picture = BASE64_STANDARD.decode(picture["data"].as_str().expect("a picture"));
        let picture = picture.expect("Chromium writes base64");
        assert!(picture.len() < PICTURE_BYTES_MAX, "{name} has {} bytes", picture.len());
        let path = workspace().join("docs/pictures").join(name).with_extension("png");
        std::fs::write(path, picture).expect("docs/pictures exists");
    }

    fn call(&mut self, method: &str, params: Value) -> Value {
        self.last_id += 1;
        let id = self.last_id;
        let mut request = json!({ "id": id, "method": method, "params": &params });
        if !self.tab.is_empty() {
            request["sessionId"] = json!(self.tab);
        }
        self.stdin.write_all(format!("{request}\0").as_bytes()).expect("Chromium is running");
        let label = params["expression"].as_str().and_then(|text| text.split(HELPERS).last());
        let mut response =
            self.receive_matching(label.unwrap_or(method), &|message| message["id"] == id);
        assert!(response.get("error").is_none(), "{method}: {response}");
        response["result"].take()
    }

    fn wait_for(&mut self, event: &str) {
        self.receive_matching(event, &|message| message["method"] == event);
    }

    fn receive_matching(&self, label: &str, matches: &dyn Fn(&Value) -> bool) -> Value {
        loop {
            let message = self.messages.recv_timeout(TEST_TIMEOUT);
            let message = message.unwrap_or_else(|error| {
                panic!("no response from Chromium to {label} ({error}); is it installed?")
            });
            if matches(&message) {
                return message;
            }
        }
    }
}

impl Drop for Browser {
    fn drop(&mut self) {
        drop(self.process.kill());
        drop(self.process.wait());
    }
}
