//! [`Access`]: who may read the server's responses.

use std::net::IpAddr;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hyper::header::{AUTHORIZATION, HOST, HeaderMap};
use hyper::http::uri::Authority;
use subtle::ConstantTimeEq as _;

use super::token::Token;
use crate::cli::Serve;
use crate::failure::Failure;

/// Why a request that needs the token is refused.
pub(super) enum Refusal {
    /// The request has no token, or another one.
    WrongToken,
    /// The token file has no valid token.
    NoToken,
}

pub(crate) struct Access {
    token: Option<Token>,
    is_loopback: bool,
    hosts: Vec<String>,
}

impl Access {
    /// Refuses a command line that would expose the store by accident.
    pub(crate) fn new(args: &Serve) -> Result<Access, Failure> {
        let token = args.token_file.as_deref().map(Token::open).transpose()?;
        let is_loopback = args.listen.ip().to_canonical().is_loopback();
        if !is_loopback && token.is_none() && !args.no_auth {
            return Err(Failure::usage(format!(
                "--listen {} would show lock names, holders and values to other hosts; add --token-file FILE, or \
                 --no-auth to allow that",
                args.listen
            )));
        }
        Ok(Access { token, is_loopback, hosts: args.allow_host.clone() })
    }

    /// Checks the `Host` header. Any website can point its own name at this server, and would then be allowed to read
    /// the responses in a visitor's browser. It cannot do that with an IP address, and it does not have the token.
    pub(super) fn allows_host(&self, headers: &HeaderMap) -> bool {
        // Browsers always send the header, but a load balancer's probe may not.
        let Some(header) = headers.get(HOST) else { return true };
        let Ok(authority) = Authority::try_from(header.as_bytes()) else { return false };
        let host = authority.host();
        let is_listed = |name: &str| name.eq_ignore_ascii_case(host);
        if is_listed("localhost") || self.hosts.iter().any(|name| is_listed(name)) {
            return true;
        }
        match host.trim_matches(['[', ']']).parse::<IpAddr>() {
            Ok(address) => !self.is_loopback || address.to_canonical().is_loopback(),
            Err(_) => !self.is_loopback && self.token.is_some(),
        }
    }

    /// Checks the token, if one is required. The file is read for each check, so a replaced token is refused at once.
    pub(super) fn authorize(&self, headers: &HeaderMap) -> Result<(), Refusal> {
        let Some(token) = &self.token else { return Ok(()) };
        let current = token.current().ok_or(Refusal::NoToken)?;
        let sent = sent_token(headers).ok_or(Refusal::WrongToken)?;
        let is_same = bool::from(sent.ct_eq(current.as_bytes()));
        if is_same { Ok(()) } else { Err(Refusal::WrongToken) }
    }
}

/// A bearer token, or the password of basic authentication, for which a browser can prompt.
fn sent_token(headers: &HeaderMap) -> Option<Vec<u8>> {
    let (scheme, credentials) = headers.get(AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
    match scheme.to_ascii_lowercase().as_str() {
        "bearer" => Some(credentials.trim().into()),
        "basic" => STANDARD.decode(credentials.trim()).ok()?.splitn(2, |byte| *byte == b':').nth(1).map(<[u8]>::to_vec),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn allowed(is_loopback: bool, token: Option<&str>) -> Vec<&'static str> {
        let token = token.map(|token| Token::Fixed(token.to_owned()));
        let access = Access { token, is_loopback, hosts: vec!["Proxy.example".to_owned()] };
        let hosts = ["", "localhost:1", "[::1]:1", "proxy.example", "192.0.2.1:1", "localhost.example"];
        let headers = |host: &str| HeaderMap::from_iter([(HOST, host.parse().unwrap())]);
        hosts.into_iter().filter(|host| access.allows_host(&headers(host))).collect()
    }

    #[test]
    fn unlisted_host_name_needs_a_public_address_and_a_token() {
        let local = ["localhost:1", "[::1]:1", "proxy.example"];
        assert_eq!(allowed(true, None), local);
        assert_eq!(allowed(true, Some("token")), local);
        assert_eq!(allowed(false, None), [&local[..], &["192.0.2.1:1"]].concat());
        assert_eq!(allowed(false, Some("token")), [&local[..], &["192.0.2.1:1", "localhost.example"]].concat());
    }

    #[test]
    fn no_auth_permits_a_public_address() {
        let args = |no_auth| Serve {
            listen: "0.0.0.0:9185".parse().unwrap(),
            token_file: None,
            no_auth,
            allow_host: Vec::new(),
            interval: Default::default(),
            grace: None,
            expect_job: Vec::new(),
            ignore_hold: Vec::new(),
        };
        assert_eq!([false, true].map(|no_auth| Access::new(&args(no_auth)).is_ok()), [false, true]);
    }
}
