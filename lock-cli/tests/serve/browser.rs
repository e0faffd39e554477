//! Headless Chromium, driven through WebDriver.

use std::process::{Command, Stdio};

use lock_testkit::{Process, free_port, wait_until};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::serve::fixture::Server;
use crate::serve::http;

/// Most of these keep Chromium off the network.
const FLAGS: [&str; 8] = [
    "--headless",
    "--disable-gpu",
    "--disable-dev-shm-usage",
    "--disable-quic",
    "--no-first-run",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
];

pub(crate) const TAB: &str = "\u{e004}";
pub(crate) const ENTER: &str = "\u{e007}";

pub(crate) struct Browser {
    port: u16,
    session: String,
    _driver: Process,
    _profile: TempDir,
}

impl Browser {
    pub(crate) fn start() -> Browser {
        let (port, profile) = (free_port(), tempfile::tempdir().unwrap());
        let driver = Process::start(Command::new("chromedriver").arg(format!("--port={port}")).stdout(Stdio::null()));
        wait_until("chromedriver", || http::send(port, "GET /status", &[], ""));
        let mut flags = FLAGS.map(str::to_owned).to_vec();
        flags.push(format!("--user-data-dir={}", profile.path().display()));
        if rustix::process::geteuid().is_root() {
            // Chromium does not start as root with its sandbox.
            flags.push("--no-sandbox".to_owned());
        }
        let options = json!({ "goog:chromeOptions": { "args": flags }, "goog:loggingPrefs": { "browser": "SEVERE" } });
        let session = post(port, "/session", &json!({ "capabilities": { "alwaysMatch": options } }));
        let session = format!("/session/{}", session["sessionId"].as_str().unwrap());
        Browser { port, session, _driver: driver, _profile: profile }
    }

    /// Starts a browser that shows the page of this server.
    pub(crate) fn showing(server: &Server) -> Browser {
        let browser = Browser::start();
        browser.open(&format!("http://127.0.0.1:{}/", server.port));
        browser.wait_for("#freshness", "Live");
        browser
    }

    fn post(&self, path: &str, body: &Value) -> Value {
        post(self.port, &format!("{}/{path}", self.session), body)
    }

    pub(crate) fn open(&self, url: &str) {
        self.post("url", &json!({ "url": url }));
    }

    pub(crate) fn evaluate(&self, expression: &str) -> Value {
        self.post("execute/sync", &json!({ "script": format!("return {expression}"), "args": [] }))
    }

    pub(crate) fn press(&self, keys: &str) {
        let actions =
            keys.chars().flat_map(|key| ["keyDown", "keyUp"].map(|kind| json!({ "type": kind, "value": key })));
        let keyboard = json!({ "type": "key", "id": "keyboard", "actions": actions.collect::<Value>() });
        self.post("actions", &json!({ "actions": [keyboard] }));
    }

    /// Selects the text of the element that matches `selector` and has exactly this text.
    pub(crate) fn select(&self, selector: &str, text: &str) {
        let element =
            format!("[...document.querySelectorAll('{selector}')].find(e => e.textContent === {})", json!(text));
        self.evaluate(&format!("getSelection().selectAllChildren({element})"));
    }

    /// Drags the mouse from the left edge of an element to its right edge.
    pub(crate) fn drag_across(&self, selector: &str) {
        let rect = self.evaluate(&format!("document.querySelector('{selector}').getBoundingClientRect().toJSON()"));
        let edge = |name: &str| rect[name].as_f64().unwrap() as i64;
        let move_to = |x: i64| json!({ "type": "pointerMove", "x": x, "y": (edge("top") + edge("bottom")) / 2 });
        let button = |kind: &str| json!({ "type": kind, "button": 0 });
        let actions = [move_to(edge("left") + 1), button("pointerDown"), move_to(edge("right")), button("pointerUp")];
        self.post("actions", &json!({ "actions": [{ "type": "pointer", "id": "mouse", "actions": actions }] }));
    }

    /// What the user would copy.
    pub(crate) fn selection(&self) -> String {
        self.evaluate("getSelection().toString()").as_str().unwrap().to_owned()
    }

    pub(crate) fn set_width(&self, width: u32) {
        let metrics = json!({ "width": width, "height": 800, "deviceScaleFactor": 1, "mobile": false });
        self.post("goog/cdp/execute", &json!({ "cmd": "Emulation.setDeviceMetricsOverride", "params": metrics }));
    }

    /// Uncaught exceptions, failed requests and violations of the content security policy.
    pub(crate) fn errors(&self) -> Value {
        self.post("se/log", &json!({ "type": "browser" }))
    }

    /// The visible text of an element; empty if it is hidden.
    pub(crate) fn text(&self, selector: &str) -> String {
        let expression =
            format!("(e => e?.checkVisibility() ? e.innerText : '')(document.querySelector('{selector}'))");
        self.evaluate(&expression).as_str().unwrap().to_owned()
    }

    #[track_caller]
    pub(crate) fn wait_for(&self, selector: &str, part: &str) {
        wait_until(&format!("{part:?} in {selector}"), || {
            let text = self.text(selector);
            if text.contains(part) { Ok(()) } else { Err(text) }
        });
    }
}

impl Drop for Browser {
    fn drop(&mut self) {
        // Killing the driver would leave Chromium running.
        let _ = http::send(self.port, &format!("DELETE {}", self.session), &[], "");
    }
}

fn post(port: u16, path: &str, body: &Value) -> Value {
    let response = http::send(port, &format!("POST {path}"), &[], &body.to_string()).unwrap();
    assert_eq!(response.status, 200, "{path}: {}", response.body);
    response.json()["value"].take()
}
