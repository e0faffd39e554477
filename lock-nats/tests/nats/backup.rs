//! [`Backup`]: what `nats stream backup` and `nats stream restore` do, for the bucket `locks`.

use async_nats::{Client, Message, RequestErrorKind};
use futures_util::StreamExt as _;
use lock_testkit::{Cluster as _, Nats, bounded, eventually};
use serde_json::{Value, json};

pub(crate) struct Backup {
    /// The bucket's settings and state.
    description: Value,
    chunks: Vec<Vec<u8>>,
}

impl Backup {
    pub(crate) async fn take(server: &Nats) -> Backup {
        let client = connect(server).await;
        let inbox = client.new_inbox();
        let mut messages = client.subscribe(inbox.clone()).await.unwrap();
        let request = json!({ "deliver_subject": inbox }).to_string();
        let reply = call(&client, "$JS.API.STREAM.SNAPSHOT.KV_locks", request.into()).await;

        let mut chunks = Vec::new();
        loop {
            let message = bounded("a chunk of the backup", messages.next()).await.unwrap();
            if message.payload.is_empty() {
                return Backup { description: json!({ "config": reply["config"], "state": reply["state"] }), chunks };
            }
            if let Some(acknowledgement) = message.reply {
                client.publish(acknowledgement, "".into()).await.unwrap();
            }
            chunks.push(message.payload.to_vec());
        }
    }

    /// The bucket must not exist.
    pub(crate) async fn restore(self, server: &Nats) {
        let client = connect(server).await;
        let reply = call(&client, "$JS.API.STREAM.RESTORE.KV_locks", self.description.to_string().into()).await;
        let subject = reply["deliver_subject"].as_str().unwrap();
        for chunk in self.chunks {
            send(&client, subject, chunk).await;
        }
        // An empty chunk ends the backup.
        call(&client, subject, Vec::new()).await;
    }
}

async fn connect(server: &Nats) -> Client {
    let options = async_nats::ConnectOptions::new().request_timeout(Some(lock_testkit::WAIT_TIMEOUT));
    options.connect(server.endpoints()[0].as_str()).await.unwrap()
}

/// In a cluster, the reply that names a subject can arrive before this server knows who listens to it.
async fn send(client: &Client, subject: &str, body: Vec<u8>) -> Message {
    eventually("a listener", async || match client.request(subject.to_owned(), body.clone().into()).await {
        Err(error) if error.kind() == RequestErrorKind::NoResponders => None,
        reply => Some(reply.unwrap()),
    })
    .await
}

async fn call(client: &Client, subject: &str, body: Vec<u8>) -> Value {
    let message = send(client, subject, body).await;
    let reply: Value = serde_json::from_slice(&message.payload).unwrap();
    assert!(reply["error"].is_null(), "{subject}: {reply}");
    reply
}
