//! [`Client`]: conditional reads and writes of the objects in one directory, with the server's time.

mod connect;
mod signing;
mod transport;

use std::fmt;
use std::sync::Arc;
use std::time::SystemTime;

use http::Extensions;
use lock_core::{Effect, Error, Result};
use object_store::aws::AmazonS3;
use object_store::list::{PaginatedListOptions, PaginatedListStore as _};
use object_store::path::Path;
use object_store::{GetOptions, ObjectStore as _, PutMode, PutOptions, UpdateVersion};

use self::transport::Trace;
use crate::config::S3Config;
use crate::error;

pub(crate) struct Client {
    s3: AmazonS3,
    directory: Path,
    /// The bucket and its server, for messages.
    place: String,
    pub(crate) is_amazon: bool,
}

pub(crate) struct Object {
    pub(crate) e_tag: String,
    pub(crate) text: String,
}

impl Client {
    pub(crate) fn new(config: &S3Config) -> Result<Client> {
        let directory = Path::parse(&config.prefix).ok().filter(|path| !path.as_ref().is_empty()).ok_or_else(|| {
            Error::invalid_config(format!("invalid prefix {:?}; use a path such as app/locks", config.prefix))
        })?;
        let (s3, endpoint) = connect::build(config)?;
        let place = format!("the bucket {:?} at {}", config.bucket, endpoint.as_deref().unwrap_or("Amazon S3"));
        Ok(Client { s3, directory, place, is_amazon: endpoint.is_none() })
    }

    pub(crate) async fn get(&self, name: &str) -> Result<(Option<Object>, SystemTime)> {
        let (path, (trace, extensions)) = (self.directory.clone().join(name), traced());
        let object = match self.s3.get_opts(&path, GetOptions { extensions, ..GetOptions::default() }).await {
            Ok(found) => {
                let e_tag = self.e_tag(found.meta.e_tag.clone())?;
                let body = found.bytes().await.map_err(|error| self.failure(&trace, &error, Effect::None))?;
                Some(Object { e_tag, text: String::from_utf8_lossy(&body).into_owned() })
            }
            Err(object_store::Error::NotFound { .. }) if has_bucket(&trace) => None,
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
        use object_store::Error::{AlreadyExists, Precondition};
        let (path, (trace, extensions)) = (self.directory.clone().join(name), traced());
        let mode =
            if e_tag.is_some() { PutMode::Update(UpdateVersion { e_tag, version: None }) } else { PutMode::Create };
        match self.s3.put_opts(&path, text.into(), PutOptions { mode, extensions, ..PutOptions::default() }).await {
            Ok(written) => Ok(Some((self.e_tag(written.e_tag)?, self.date(&trace)?))),
            Err(AlreadyExists { .. } | Precondition { .. }) if has_bucket(&trace) => Ok(None),
            Err(error) => Err(self.failure(&trace, &error, Effect::Unknown)),
        }
    }

    /// Returns the names of the objects, without those in subdirectories.
    pub(crate) async fn list(&self) -> Result<Vec<String>> {
        let (prefix, mut names, mut page_token) = (format!("{}/", self.directory), Vec::new(), None);
        loop {
            let ((trace, extensions), delimiter) = (traced(), Some("/".into()));
            let options = PaginatedListOptions { delimiter, page_token, extensions, ..PaginatedListOptions::default() };
            let page = self.s3.list_paginated(Some(&prefix), options).await;
            let page = page.map_err(|error| self.failure(&trace, &error, Effect::None))?;
            names.extend(page.result.objects.iter().filter_map(|object| object.location.filename().map(str::to_owned)));
            page_token = page.page_token;
            if page_token.is_none() {
                return Ok(names);
            }
        }
    }

    fn e_tag(&self, e_tag: Option<String>) -> Result<String> {
        e_tag.ok_or_else(|| self.lacks("ETag"))
    }

    fn date(&self, trace: &Trace) -> Result<SystemTime> {
        trace.reply.get().and_then(|reply| reply.date).ok_or_else(|| self.lacks("Date"))
    }

    fn lacks(&self, header: &str) -> Error {
        Error::unexpected_reply(format!("{} sent no {header} header, which locks need; use another server", self.place))
    }

    fn failure(&self, trace: &Trace, error: &object_store::Error, effect: Effect) -> Error {
        match (trace.sent.get(), trace.reply.get()) {
            (None, _) => error::of_credentials(error),
            (_, None) => error::of_transport(&self.place, error, effect),
            (_, Some(reply)) => error::of_status(&self.place, reply.status, &reply.code, effect),
        }
    }
}

fn traced() -> (Arc<Trace>, Extensions) {
    let (trace, mut extensions) = (Arc::new(Trace::default()), Extensions::new());
    extensions.insert(trace.clone());
    (trace, extensions)
}

/// A missing bucket has the same status as a missing object.
fn has_bucket(trace: &Trace) -> bool {
    trace.reply.get().is_some_and(|reply| reply.code != "NoSuchBucket")
}

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} in {}", self.directory, self.place)
    }
}
