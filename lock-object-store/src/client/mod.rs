//! [`Client`]: conditional reads and writes of the objects in one directory, with the server's time.

mod aws;
mod connect;
pub(crate) mod login;
pub(crate) mod rotation;
pub(crate) mod settings;
pub(crate) mod signing;
pub(crate) mod transport;

use std::fmt;
use std::sync::Arc;
use std::time::SystemTime;

use http::{Extensions, StatusCode};
use lock_cas::with_retry_after;
use lock_core::{Effect, Error, ErrorExt as _, Result};
use object_store::list::{PaginatedListOptions, PaginatedListResult, PaginatedListStore};
use object_store::path::Path;
use object_store::{GetOptions, ObjectStore, PutMode, PutOptions, UpdateVersion};

use self::rotation::Rotation;
use self::transport::{Reply, Retention, Trace, Transport};
use crate::error;

pub(crate) trait Objects: ObjectStore + PaginatedListStore {}

impl<T: ObjectStore + PaginatedListStore> Objects for T {}

pub(crate) struct Client {
    pub(crate) objects: Box<dyn Objects>,
    pub(crate) directory: Path,
    /// The bucket and its server, for messages.
    pub(crate) target: String,
    /// True for Amazon's or Azure's own servers, whose guarantees are documented.
    pub(crate) is_vendor: bool,
    /// Whether a write that was refused with 409 or 412 and this error code has lost to another write.
    pub(crate) is_conflict: fn(&str) -> bool,
    pub(crate) login: Rotation,
    pub(crate) transport: Transport,
}

pub(crate) struct Object {
    pub(crate) e_tag: String,
    pub(crate) text: String,
    retention: Retention,
}

impl Client {
    pub(crate) async fn get(&self, name: &str) -> Result<(Option<Object>, SystemTime)> {
        self.login.call(|| self.send_get(name)).await
    }

    async fn send_get(&self, name: &str) -> Result<(Option<Object>, SystemTime)> {
        let path = self.directory.clone().join(name);
        let (trace, extensions) = traced();
        let object = match self.objects.get_opts(&path, GetOptions { extensions, ..GetOptions::default() }).await {
            Ok(found) => {
                let e_tag = self.e_tag(found.meta.e_tag.clone())?;
                let body = found.bytes().await.map_err(|error| self.failure(&trace, &error, Effect::None))?;
                let retention = trace.reply.get().map(|reply| reply.retention).unwrap_or_default();
                Some(Object { e_tag, text: String::from_utf8_lossy(&body).into_owned(), retention })
            }
            Err(_) if trace.reply.get().is_some_and(is_missing_object) => None,
            Err(error) => return Err(self.failure(&trace, &error, Effect::None)),
        };
        Ok((object, self.date(&trace)?))
    }

    /// Replaces the object with this ETag, or creates it. Returns the new ETag, or `None` after a conflict.
    pub(crate) async fn put(
        &self,
        name: &str,
        e_tag: Option<String>,
        text: String,
    ) -> Result<Option<(String, SystemTime)>> {
        self.login.call(|| self.send_put(name, e_tag.clone(), text.clone())).await
    }

    async fn send_put(&self, name: &str, e_tag: Option<String>, text: String) -> Result<Option<(String, SystemTime)>> {
        let is_refused = |reply: &Reply| match reply.status.as_u16() {
            304 | 409 | 412 => (self.is_conflict)(&reply.code),
            _ => is_missing_object(reply),
        };
        let path = self.directory.clone().join(name);
        let (trace, extensions) = traced();
        let mode =
            if e_tag.is_some() { PutMode::Update(UpdateVersion { e_tag, version: None }) } else { PutMode::Create };
        match self.objects.put_opts(&path, text.into(), PutOptions { mode, extensions, ..PutOptions::default() }).await
        {
            Ok(written) => Ok(Some((self.e_tag(written.e_tag)?, self.date(&trace)?))),
            Err(_) if trace.reply.get().is_some_and(is_refused) => Ok(None),
            Err(error) => Err(self.failure(&trace, &error, Effect::Unknown)),
        }
    }

    /// Returns one page of the objects' names, without those in subdirectories, and the token of the next page.
    pub(crate) async fn list(&self, page_token: Option<String>) -> Result<(Vec<String>, Option<String>)> {
        let page = self.page(page_token).await?;
        let names = page.result.objects.iter().filter_map(|object| object.location.filename());
        Ok((names.map(str::to_owned).collect(), page.page_token))
    }

    /// Returns the name of the most recently written object on the first page of the listing.
    pub(crate) async fn recent_object(&self) -> Result<Option<String>> {
        let page = self.page(None).await?;
        let newest = page.result.objects.iter().max_by_key(|object| object.last_modified);
        Ok(newest.and_then(|object| object.location.filename()).map(str::to_owned))
    }

    pub(crate) async fn retention(&self, name: &str) -> Result<Retention> {
        let (object, _) = self.get(name).await?;
        Ok(object.map(|object| object.retention).unwrap_or_default())
    }

    async fn page(&self, page_token: Option<String>) -> Result<PaginatedListResult> {
        self.login.call(|| self.send_list(page_token.clone())).await
    }

    async fn send_list(&self, page_token: Option<String>) -> Result<PaginatedListResult> {
        let prefix = format!("{}/", self.directory);
        let (trace, extensions) = traced();
        let delimiter = Some("/".into());
        let options = PaginatedListOptions { delimiter, page_token, extensions, ..PaginatedListOptions::default() };
        let page = self.objects.list_paginated(Some(&prefix), options).await;
        page.map_err(|error| self.failure(&trace, &error, Effect::None))
    }

    fn e_tag(&self, e_tag: Option<String>) -> Result<String> {
        e_tag.ok_or_else(|| self.lacks("ETag"))
    }

    fn date(&self, trace: &Trace) -> Result<SystemTime> {
        trace.reply.get().and_then(|reply| reply.date).ok_or_else(|| self.lacks("Date"))
    }

    fn lacks(&self, header: &str) -> Error {
        Error::unexpected_reply(format!(
            "{} sent no {header} header, which locks need; use another server",
            self.target
        ))
    }

    fn failure(&self, trace: &Trace, error: &object_store::Error, effect: Effect) -> Error {
        match (trace.sent.get(), trace.reply.get()) {
            (None, _) => error::of_signing(&self.target, error),
            (_, None) => error::of_transport(&self.target, error, effect),
            (_, Some(reply)) => {
                // A revoked session is reported as a missing privilege.
                if reply.status == StatusCode::FORBIDDEN || error::rejects_credentials(reply.status, &reply.code) {
                    self.login.refresh();
                }
                let error = error::of_status(&self.target, reply.status, &reply.code, effect);
                with_retry_after(error, reply.retry_after.as_deref())
            }
        }
    }
}

fn traced() -> (Arc<Trace>, Extensions) {
    let trace = Arc::new(Trace::default());
    let mut extensions = Extensions::new();
    extensions.insert(trace.clone());
    (trace, extensions)
}

/// A missing bucket, and a proxy without a route, answer with the same status.
fn is_missing_object(reply: &Reply) -> bool {
    matches!(reply.code.as_str(), "NoSuchKey" | "BlobNotFound")
}

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} in {}", self.directory, self.target)
    }
}
