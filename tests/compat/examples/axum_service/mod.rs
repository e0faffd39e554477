//! An axum service with a lock per request, a fenced sqlx transaction, a leader task and a graceful shutdown.
//!
//! Run with `cargo run --example axum_service --features postgres,sqlx-pool`. It uses `DATABASE_URL` if set. On Linux,
//! it otherwise starts a temporary PostgreSQL server, which must be installed. It books one deposit and stops. With an
//! address as its argument, such as `127.0.0.1:8080`, it serves until Ctrl-C or SIGTERM:
//!
//! ```sh
//! curl -X PUT -d 100 http://127.0.0.1:8080/accounts/ada/deposits/1
//! ```

mod service;

use std::env;

use tokio::net::TcpListener;
use tokio::signal;
use tokio::sync::oneshot;

use self::service::{App, Result};

#[tokio::main]
pub(crate) async fn main() -> Result {
    #[cfg(target_os = "linux")]
    let server = env::var_os("DATABASE_URL").is_none().then(|| lock_testkit::PostgresServer::start(&[]));
    #[cfg(target_os = "linux")]
    let url = server.as_ref().map_or_else(|| env::var("DATABASE_URL"), |server| Ok(server.url()))?;
    #[cfg(not(target_os = "linux"))]
    let url = env::var("DATABASE_URL").map_err(|_| "set DATABASE_URL; this example starts a server only on Linux")?;
    let app = App::connect(&url).await?;
    let Some(address) = env::args().nth(1) else { return book_one_deposit(app).await };

    #[cfg(unix)]
    let mut terminate = signal::unix::signal(signal::unix::SignalKind::terminate())?;
    #[cfg(windows)]
    let mut terminate = signal::windows::ctrl_close()?;
    let shutdown = async move {
        tokio::select! {
            _ = terminate.recv() => {}
            _ = signal::ctrl_c() => {}
        }
    };
    app.serve(TcpListener::bind(address).await?, shutdown).await
}

async fn book_one_deposit(app: App) -> Result {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let url = format!("http://{}/accounts/ada/deposits/1", listener.local_addr()?);
    let (stop, stopped) = oneshot::channel::<()>();
    let service = tokio::spawn(app.serve(listener, async { _ = stopped.await }));
    let response = reqwest::Client::new().put(url).body("100").send().await?.error_for_status()?;
    println!("The balance is {}.", response.text().await?);
    drop(stop);
    service.await?
}
