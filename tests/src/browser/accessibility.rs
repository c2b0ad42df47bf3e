//! Checks the states that a page went through against WCAG 2.1 AA, with axe-core.
//!
//! The page only takes snapshots while the test runs. They are checked afterwards, so the slow check cannot make the
//! test miss a short-lived state, and a refresh cannot disturb the check.

use std::process::Command;

use serde_json::json;

use super::Browser;
use crate::environment::{target, workspace};

/// Takes a snapshot whenever the page has a new set of features. A feature is a kind of element in a kind of parent.
const RECORDER: &str = r#"
const kind = (element) => [element.tagName, element.getAttribute("class"), element.getAttributeNames()].join(" ");
const label = (element) => element.matches("button, h1:only-child, dialog h2") ? element.textContent.replace(/[\d.]+/g, "").slice(0, 16) : "";
const features = (root) => [...new Set([...root.querySelectorAll("*")].map((one) => `${kind(one.parentElement)} > ${kind(one)} ${label(one)}`))];
const snapshots = (window.snapshots = new Map());
const record = () => {
  // A modal dialog makes the rest of the page inert, and axe-core skips it.
  const dialog = document.querySelector("dialog[open]");
  const found = features(dialog ?? document.body);
  const key = found.toSorted().join();
  if (snapshots.has(key)) return;
  const copy = document.documentElement.cloneNode(true);
  for (const element of copy.querySelectorAll(dialog ? "script, link, body > :not(dialog)" : "script, link")) element.remove();
  // Rows that look alike only cost time.
  for (const body of copy.querySelectorAll("tbody")) {
    const looks = [...body.rows].map((row) => features(row).join());
    [...body.rows].forEach((row, index) => looks.indexOf(looks[index]) < index && row.remove());
  }
  snapshots.set(key, { url: location.hash, features: found, html: copy.outerHTML });
};
new MutationObserver(record).observe(document, { subtree: true, childList: true, attributes: true });
record();
"#;

/// Returns the styles, and few snapshots that together have all features.
const COLLECTOR: &str = r#"
const seen = new Set();
const unseen = ({ features }) => features.filter((feature) => !seen.has(feature)).length;
const pages = [];
for (;;) {
  const [best] = [...snapshots.values()].sort((a, b) => unseen(b) - unseen(a));
  if (!best || unseen(best) === 0) break;
  for (const feature of best.features) seen.add(feature);
  pages.push({ url: best.url, html: best.html });
}
return { pages, css: [...document.styleSheets].flatMap((sheet) => [...sheet.cssRules]).map((rule) => rule.cssText).join("") };
"#;

/// Displays the snapshot `page` with `css` and `theme`, and returns the violations that no earlier one had.
const CHECKER: &str = r#"
document.documentElement.replaceWith(new DOMParser().parseFromString(page.html, "text/html").documentElement);
document.head.appendChild(document.createElement("style")).textContent = css;
document.documentElement.dataset.theme = theme;
for (const dialog of all("dialog[open]")) { dialog.removeAttribute("open"); dialog.showModal(); }
// Only these rules depend on the theme or the width.
const styleRules = ["color-contrast", "link-in-text-block", "scrollable-region-focusable"];
const runOnly = theme === "light" ? ["wcag2a", "wcag2aa", "wcag21a", "wcag21aa"] : styleRules;
const { violations } = await axe.run({ runOnly, resultTypes: ["violations"], preload: false });
const found = violations.flatMap(({ id, nodes }) => nodes.map((node) => `${id}: ${node.html}\n${node.failureSummary}`));
if (document.documentElement.scrollWidth > innerWidth) found.push(`${page.url} is wider than the window.`);
return found.filter((text) => !reported.has(text) && reported.add(text)).map((text) => `${page.url} (${theme}, ${innerWidth} px): ${text}\n`).join("");
"#;

/// The themes and window widths. The colours do not depend on the width, so two checks cover both themes and layouts.
const VARIANTS: [(&str, u32); 2] = [("light", 1280), ("dark", 820)];

impl Browser {
    /// Starts to record the views and dialogs of the current page for [`Self::assert_accessible`].
    pub fn record_views(&mut self) {
        self.run(RECORDER);
    }

    /// Checks everything that the page has displayed since [`Self::record_views`], and closes the browser.
    ///
    /// # Panics
    /// If a view violates a rule or is wider than the window, or axe-core cannot be installed.
    pub fn assert_accessible(mut self) {
        let recorded = self.run(COLLECTOR);
        let pages = recorded["pages"].as_array().expect("a list of snapshots");
        assert!(!pages.is_empty(), "no view was recorded");
        self.load("about:blank");
        self.call("Runtime.evaluate", json!({ "expression": axe_core() }));
        self.run(&format!("window.reported = new Set(); window.css = {};", recorded["css"]));
        let mut violations = String::new();
        for (theme, width) in VARIANTS {
            self.resize(width, 800);
            for page in pages {
                let found = self.run(&format!("const theme = '{theme}', page = {page}; {CHECKER}"));
                violations.push_str(found.as_str().expect("a text"));
            }
        }
        assert!(violations.is_empty(), "{violations}");
    }
}

/// Returns the source of axe-core, which is installed on first use.
fn axe_core() -> String {
    let mut install = Command::new(workspace().join("tests/javascript/run"));
    let output = install.arg("install").output().expect("bash is installed");
    assert!(output.status.success(), "cannot install axe-core: {output:?}");
    let path = target().join("javascript/node_modules/axe-core/axe.min.js");
    std::fs::read_to_string(path).expect("axe-core is installed")
}
