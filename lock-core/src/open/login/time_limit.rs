//! Keeps a login, which has its own time limit and may wait for a person, out of the time limit for connecting.

use std::cell::Cell;
use std::future::poll_fn;
use std::mem::DropGuard;
use std::pin::pin;
use std::task::Poll;
use std::time::Duration;

use tokio::time::sleep;

#[derive(Clone, Copy)]
enum Timer {
    Running,
    Suspended,
    Restarting,
}

tokio::task_local! {
    static TIMER: Cell<Timer>;
}

/// Returns `None` if `opening` takes longer than `limit`, before or after its login.
pub(crate) async fn timeout_except_login<T>(limit: Duration, opening: impl Future<Output = T>) -> Option<T> {
    let mut opening = pin!(opening);
    let mut deadline = pin!(sleep(limit));
    let timed = poll_fn(|context| {
        if let Poll::Ready(opened) = opening.as_mut().poll(context) {
            return Poll::Ready(Some(opened));
        }
        match TIMER.with(Cell::get) {
            Timer::Running => {}
            Timer::Suspended => return Poll::Pending,
            Timer::Restarting => {
                TIMER.with(|timer| timer.set(Timer::Running));
                deadline.set(sleep(limit));
            }
        }
        deadline.as_mut().poll(context).map(|()| None)
    });
    TIMER.scope(Cell::new(Timer::Running), timed).await
}

/// Suspends the enclosing [`timeout_except_login`] of this task, if there is one.
pub(super) async fn untimed<T>(login: impl Future<Output = T>) -> T {
    let _ = TIMER.try_with(|timer| timer.set(Timer::Suspended));
    // The limit also applies again if the login is cancelled.
    let _restart = DropGuard::new((), |()| {
        let _ = TIMER.try_with(|timer| timer.set(Timer::Restarting));
    });
    login.await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_the_login_is_exempt_from_the_limit() {
        let seconds = Duration::from_secs;
        for (before, after, is_opened) in [(4, 4, true), (6, 0, false), (0, 6, false)] {
            let opening = async {
                sleep(seconds(before)).await;
                untimed(sleep(seconds(60))).await;
                sleep(seconds(after)).await;
            };
            assert_eq!(timeout_except_login(seconds(5), opening).await.is_some(), is_opened, "{before} {after}");
        }
    }
}
