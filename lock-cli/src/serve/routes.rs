//! From a request to its response.

use hyper::header::{self, HeaderName, HeaderValue};
use hyper::http::request::Parts;
use hyper::{Method, StatusCode};
use leasehold::LockName;
use percent_encoding::percent_decode_str;
use serde_json::{Value, json};

use super::access::Access;
use super::monitor::Monitor;
use super::scan::Scan;
use super::{json, metrics};
use crate::{output, secrets};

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
    let response = match refusal(request, access) {
        Some(refusal) => refusal,
        None => route(request.uri.path(), request.uri.query().unwrap_or_default(), monitor).await,
    };
    COMMON_HEADERS.into_iter().fold(response, |response, (name, value)| {
        with_header(response, HeaderName::from_static(name), HeaderValue::from_static(value))
    })
}

fn refusal(request: &Parts, access: &Access) -> Option<Response> {
    if !access.allows_host(&request.headers) {
        return Some(line(
            StatusCode::FORBIDDEN,
            "this host name is not allowed; use localhost, or add --allow-host NAME",
        ));
    }
    // A probe may have no way to send a secret, and learns only whether the store answers.
    if request.uri.path() != "/healthz" && !access.is_authorized(&request.headers) {
        let response = line(StatusCode::UNAUTHORIZED, "send the token as a bearer token, or as any user's password");
        return Some(with_header(
            response,
            header::WWW_AUTHENTICATE,
            HeaderValue::from_static("Basic realm=\"leasehold\""),
        ));
    }
    if ![Method::GET, Method::HEAD].contains(&request.method) {
        let response = line(StatusCode::METHOD_NOT_ALLOWED, "this server is read-only; use GET");
        return Some(with_header(response, header::ALLOW, HeaderValue::from_static("GET, HEAD")));
    }
    None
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
        "/healthz" => match monitor.state().await.scan() {
            Ok(_) => line(StatusCode::OK, "ok"),
            Err(_) => line(StatusCode::SERVICE_UNAVAILABLE, "cannot read the store"),
        },
        "/api/list" => match parameter(query, "prefix") {
            Ok(prefix) => from_scan(monitor, |scan| Ok(list(scan, &prefix.unwrap_or_default()))).await,
            Err(problem) => line(StatusCode::BAD_REQUEST, &problem),
        },
        "/api/jobs" => from_scan(monitor, jobs).await,
        "/api/doctor" => from_scan(monitor, |scan| Ok(of_json(StatusCode::OK, scan.doctor.clone()?))).await,
        _ => match path.strip_prefix("/leader/") {
            Some(name) => leader(name, query, monitor).await,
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

fn jobs(scan: &Scan) -> Result<Response, String> {
    let jobs = scan.jobs.as_ref().ok_or_else(|| secrets::in_message(&scan.job_notices.concat()))?;
    Ok(of_json(StatusCode::OK, jobs.iter().map(|job| job.json.clone()).collect()))
}

async fn leader(name: &str, query: &str, monitor: &Monitor) -> Response {
    let name = percent_decode_str(name).decode_utf8().map_err(|_| "the name is not valid UTF-8".to_owned());
    let name = name.and_then(|name| LockName::new(name).map_err(|error| error.to_string()));
    let (name, expected) = match (name, parameter(query, "is")) {
        (Ok(name), Ok(expected)) => (name, expected),
        (Err(problem), _) | (_, Err(problem)) => return line(StatusCode::BAD_REQUEST, &problem),
    };
    let value = match monitor.leader(&name).await {
        Ok(leader) => leader.as_ref().map(output::leader_value),
        Err(error) => return line(StatusCode::SERVICE_UNAVAILABLE, &error),
    };
    match (value, expected) {
        (None, None) => line(StatusCode::NOT_FOUND, "there is no leader"),
        (None, Some(_)) => line(StatusCode::SERVICE_UNAVAILABLE, "there is no leader"),
        (Some(value), Some(expected)) if value != expected => {
            line(StatusCode::SERVICE_UNAVAILABLE, "the leader has another value")
        }
        (Some(value), _) => new(StatusCode::OK, "text/plain; charset=utf-8", value),
    }
}

/// The value of a route's only parameter. Others are refused: a mistyped `is` would make every replica ready.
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
