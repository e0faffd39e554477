//! From a request to its response.

use hyper::header::{self, HeaderName, HeaderValue};
use hyper::http::request::Parts;
use hyper::{Method, StatusCode};
use serde_json::{Value, json};

use super::access::{Access, Refusal};
use super::monitor::Monitor;
use super::probe::{self, Probe};
use super::scan::Scan;
use super::{json, metrics};
use crate::output;

type Response = hyper::Response<String>;

/// The page runs only its own script, cannot turn text into markup, and talks only to this server.
const CONTENT_SECURITY_POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; \
    connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; \
    require-trusted-types-for 'script'";

const COMMON_HEADERS: [(&str, &str); 5] = [
    ("content-security-policy", CONTENT_SECURITY_POLICY),
    ("x-content-type-options", "nosniff"),
    ("cross-origin-resource-policy", "same-origin"),
    ("referrer-policy", "no-referrer"),
    ("cache-control", "no-store"),
];

pub(super) async fn respond(request: &Parts, access: &Access, monitor: &Monitor) -> Response {
    let mut response = admit_and_route(request, access, monitor).await;
    for (name, value) in COMMON_HEADERS {
        response.headers_mut().insert(HeaderName::from_static(name), HeaderValue::from_static(value));
    }
    response
}

async fn admit_and_route(request: &Parts, access: &Access, monitor: &Monitor) -> Response {
    if !access.allows_host(&request.headers) {
        return line(StatusCode::FORBIDDEN, "this host name is not allowed; use localhost, or add --allow-host NAME");
    }
    let path = request.uri.path();
    let query = request.uri.query().unwrap_or_default();
    let probe = Probe::parse(path, query);
    if probe.is_none()
        && let Err(refusal) = access.authorize(&request.headers)
    {
        return refuse(&refusal, path);
    }
    let is_read = request.method == Method::GET || request.method == Method::HEAD;
    // HAProxy probes with OPTIONS unless it is given a method.
    let is_default_probe = probe.is_some() && request.method == Method::OPTIONS;
    if !is_read && !is_default_probe {
        let response = line(StatusCode::METHOD_NOT_ALLOWED, "this server is read-only; use GET");
        return with_header(response, header::ALLOW, HeaderValue::from_static("GET, HEAD"));
    }
    match probe {
        Some(Ok(probe)) => match probe.check(monitor).await {
            Ok(()) => new(StatusCode::OK, "text/plain; charset=utf-8", probe.success().to_owned()),
            Err(reason) => line(StatusCode::SERVICE_UNAVAILABLE, reason),
        },
        Some(Err(problem)) => line(StatusCode::BAD_REQUEST, &problem),
        None => route(path, query, monitor).await,
    }
}

fn refuse(refusal: &Refusal, path: &str) -> Response {
    match refusal {
        Refusal::WrongToken => {
            let response =
                line(StatusCode::UNAUTHORIZED, "send the token as a bearer token, or as any user's password");
            // If an open page has a replaced token, a Basic challenge would open a password dialog at each of its polls.
            // A browser needs none there, because it sends the page's password unasked.
            let challenge =
                if path == "/page.json" { "Bearer realm=\"leasehold\"" } else { "Basic realm=\"leasehold\"" };
            with_header(response, header::WWW_AUTHENTICATE, HeaderValue::from_static(challenge))
        }
        // The file is also empty for a moment while it is rewritten, and one 401 makes a browser forget its password.
        Refusal::NoToken => {
            let response =
                line(StatusCode::SERVICE_UNAVAILABLE, "the --token-file has no valid token; write one to it");
            // By this header, the page tells the refusal from a proxy's error.
            with_header(response, HeaderName::from_static("x-token-file"), HeaderValue::from_static("invalid"))
        }
    }
}

async fn route(path: &str, query: &str, monitor: &Monitor) -> Response {
    let ok = |content_type, body: &str| new(StatusCode::OK, content_type, body.to_owned());
    match path {
        "/" => ok("text/html; charset=utf-8", include_str!("assets/index.html")),
        "/page.css" => ok("text/css; charset=utf-8", include_str!("assets/page.css")),
        "/page.js" => ok("text/javascript; charset=utf-8", include_str!("assets/page.js")),
        "/icon.svg" => ok("image/svg+xml", include_str!("assets/icon.svg")),
        "/page.json" => page(query, monitor).await,
        "/metrics" => ok("text/plain; version=0.0.4; charset=utf-8", &metrics::text(&monitor.state().await)),
        "/api/list" => match parameter(query, "prefix") {
            Ok(prefix) => from_scan(monitor, |scan| Ok(list(scan, &prefix.unwrap_or_default()))).await,
            Err(problem) => line(StatusCode::BAD_REQUEST, &problem),
        },
        "/api/jobs" => from_scan(monitor, |scan| Ok(jobs(scan))).await,
        "/api/doctor" => from_scan(monitor, |scan| Ok(of_json(StatusCode::OK, scan.doctor.clone()?))).await,
        _ => match path.strip_prefix("/leader/") {
            Some(name) => leader(name, monitor).await,
            None => line(
                StatusCode::NOT_FOUND,
                "no such path; try /, /metrics, /healthz, /leader/NAME, /api/list, /api/jobs or /api/doctor",
            ),
        },
    }
}

async fn page(query: &str, monitor: &Monitor) -> Response {
    let filter = match parameter(query, "filter") {
        Ok(filter) => filter.unwrap_or_default().to_lowercase(),
        Err(problem) => return line(StatusCode::BAD_REQUEST, &problem),
    };
    if !filter.is_empty() {
        monitor.remember_filter(&filter);
    }
    let state = monitor.state().await;
    of_json(StatusCode::OK, json::page(monitor, &state, &filter))
}

/// Programs get an error during an outage, because they would not notice that data is old.
async fn from_scan(monitor: &Monitor, respond: impl FnOnce(&Scan) -> Result<Response, String>) -> Response {
    let state = monitor.state().await;
    let response = state.scan().map_err(str::to_owned).and_then(respond);
    response.unwrap_or_else(|error| of_json(StatusCode::SERVICE_UNAVAILABLE, json!({ "error": error })))
}

fn list(scan: &Scan, prefix: &str) -> Response {
    let (rows, total) = json::list(scan, prefix);
    with_header(of_json(StatusCode::OK, rows), HeaderName::from_static("x-total-count"), total.into())
}

/// An incomplete list is an error, because a program would take the missing jobs for healthy ones.
fn jobs(scan: &Scan) -> Response {
    let jobs: Value = scan.records.jobs.iter().map(|job| job.json.clone()).collect();
    match scan.records.errors.first() {
        None => of_json(StatusCode::OK, jobs),
        Some(error) => of_json(StatusCode::SERVICE_UNAVAILABLE, json!({ "error": error, "jobs": jobs })),
    }
}

async fn leader(encoded_name: &str, monitor: &Monitor) -> Response {
    let name = match probe::election_name(encoded_name) {
        Ok(name) => name,
        Err(problem) => return line(StatusCode::BAD_REQUEST, &problem),
    };
    match monitor.leader(&name).await {
        Ok(Some(leader)) => new(StatusCode::OK, "text/plain; charset=utf-8", output::leader_value(&leader)),
        Ok(None) => line(StatusCode::NOT_FOUND, "there is no leader"),
        Err(error) => line(StatusCode::SERVICE_UNAVAILABLE, &error),
    }
}

/// The value of a route's only parameter. Others are refused, because they are probably mistyped.
fn parameter(query: &str, name: &str) -> Result<Option<String>, String> {
    match &form_urlencoded::parse(query.as_bytes()).collect::<Vec<_>>()[..] {
        [] => Ok(None),
        [(key, value)] if key == name => Ok(Some(value.to_string())),
        _ => Err(format!("this path takes only one parameter, \"{name}\"")),
    }
}

fn new(status: StatusCode, content_type: &'static str, body: String) -> Response {
    let mut response = Response::new(body);
    *response.status_mut() = status;
    with_header(response, header::CONTENT_TYPE, HeaderValue::from_static(content_type))
}

fn line(status: StatusCode, message: &str) -> Response {
    new(status, "text/plain; charset=utf-8", output::escape(message) + "\n")
}

fn of_json(status: StatusCode, value: Value) -> Response {
    new(status, "application/json", output::json_text(value))
}

fn with_header(mut response: Response, name: HeaderName, value: HeaderValue) -> Response {
    response.headers_mut().insert(name, value);
    response
}
