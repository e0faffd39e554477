//! [`Subscribers`]: passes notifications to the waiters of this process.

use std::collections::{HashMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, Weak};

use lock_core::kit::locked;
use tokio::sync::watch;

use crate::layout::queue::{DEPARTURE_MARK, END_MARK};

/// What a subscriber waits for.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(crate) enum Topic {
    /// A release of the lock with this name.
    Releases(String),
    /// Any departure from the queue of this name.
    Departures(String),
    /// One holder's departure from that queue.
    DepartureOf { name: String, holder: String },
}

/// What a waiter learns when its predecessor may have left the queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Departure {
    /// The predecessor's exclusive lease has ended, so the waiter can proceed.
    LeaseEnded,
    /// The predecessor gave up, or a notification may have been missed. The waiter has to read the queue.
    Uncertain,
}

#[derive(Clone)]
enum Event {
    Released,
    Departed {
        holder: String,
        departure: Departure,
    },
    /// Any notification may have been missed.
    ConnectionEnded,
}

/// The number of events of one topic, and the latest of them, newest first.
#[derive(Default)]
struct Notifications {
    count: usize,
    latest: VecDeque<Event>,
}

impl Notifications {
    const MAX_EVENTS: usize = 64;

    fn add(&mut self, event: Event) {
        self.count = self.count.wrapping_add(1);
        self.latest.truncate(Self::MAX_EVENTS - 1);
        self.latest.push_front(event);
    }
}

type Senders = HashMap<Topic, Weak<watch::Sender<Notifications>>>;

/// The subscriptions by topic.
#[derive(Default)]
pub(crate) struct Subscribers(Mutex<Senders>);

impl Subscribers {
    pub(crate) fn subscribe(self: &Arc<Self>, topic: Topic) -> Subscription {
        let mut senders = self.locked();
        let sender = senders.get(&topic).and_then(Weak::upgrade).unwrap_or_else(|| {
            let sender = Arc::new(watch::Sender::new(Notifications::default()));
            senders.insert(topic.clone(), Arc::downgrade(&sender));
            sender
        });
        let notifications = sender.subscribe();
        let seen = notifications.borrow().count;
        Subscription { subscribers: self.clone(), topic, sender: Some(sender), notifications, seen }
    }

    /// Delivers a notification from the server.
    pub(crate) fn notify(&self, payload: &str) {
        let Some(marked) = payload.strip_prefix(DEPARTURE_MARK) else {
            return self.send(&Topic::Releases(payload.to_owned()), Event::Released);
        };
        let Some((name, origin)) = marked.rsplit_once(DEPARTURE_MARK) else { return };
        let (holder, departure) = match origin.strip_suffix(END_MARK) {
            Some(holder) => (holder, Departure::LeaseEnded),
            None => (origin, Departure::Uncertain),
        };
        let event = Event::Departed { holder: holder.to_owned(), departure };
        // In this order: `recv_from` subscribes to the second before it checks the first.
        self.send(&Topic::Departures(name.to_owned()), event.clone());
        self.send(&Topic::DepartureOf { name: name.to_owned(), holder: holder.to_owned() }, event);
    }

    /// Tells every subscriber that the connection has ended.
    pub(super) fn notify_all(&self) {
        let topics: Vec<_> = self.locked().keys().cloned().collect();
        for topic in &topics {
            self.send(topic, Event::ConnectionEnded);
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.locked().is_empty()
    }

    pub(super) fn topic_count(&self) -> usize {
        self.locked().len()
    }

    fn send(&self, topic: &Topic, event: Event) {
        let Some(sender) = self.locked().get(topic).and_then(Weak::upgrade) else { return };
        sender.send_modify(|all| all.add(event));
        // The woken subscriber may have left while this reference kept its entry.
        drop(sender);
        self.remove_if_unused(topic);
    }

    fn remove_if_unused(&self, topic: &Topic) {
        let mut senders = self.locked();
        if senders.get(topic).is_some_and(|sender| sender.strong_count() == 0) {
            senders.remove(topic);
        }
    }

    fn locked(&self) -> MutexGuard<'_, Senders> {
        locked(&self.0)
    }
}

/// A subscription to one topic.
pub(crate) struct Subscription {
    subscribers: Arc<Subscribers>,
    topic: Topic,
    sender: Option<Arc<watch::Sender<Notifications>>>,
    notifications: watch::Receiver<Notifications>,
    /// The count when it began.
    seen: usize,
}

impl Subscription {
    /// Waits for a notification.
    ///
    /// # Cancel safety
    ///
    /// No notification is lost when the future is dropped.
    pub(crate) async fn recv(&mut self) {
        // This cannot fail, because `self` keeps the sender alive.
        let _ = self.notifications.changed().await;
    }

    /// Waits for a notification that is, or may have been, from `holder`.
    pub(crate) async fn recv_from(self, holder: &str) -> Departure {
        let (Topic::Releases(name) | Topic::Departures(name) | Topic::DepartureOf { name, .. }) = &self.topic;
        // A narrower subscription keeps the departures of others from waking the caller.
        let mut own = self.subscribers.subscribe(Topic::DepartureOf { name: name.clone(), holder: holder.to_owned() });
        if let Some(departure) = self.received_from(holder) {
            return departure;
        }
        drop(self);
        own.recv().await;
        own.received_from(holder).unwrap_or(Departure::Uncertain)
    }

    /// The result of [`recv_from`](Subscription::recv_from), if that would not wait.
    pub(crate) fn received_from(&self, predecessor: &str) -> Option<Departure> {
        let all = self.notifications.borrow();
        let new = all.count.wrapping_sub(self.seen);
        for event in all.latest.iter().take(new) {
            match event {
                Event::Departed { holder, departure } if holder == predecessor => return Some(*departure),
                Event::Departed { .. } => {}
                Event::Released | Event::ConnectionEnded => return Some(Departure::Uncertain),
            }
        }
        if new > all.latest.len() {
            // It may have been among the events that are no longer kept.
            return Some(Departure::Uncertain);
        }
        None
    }

    /// Returns true if the store has no other subscription.
    pub(crate) fn is_only_one(&self) -> bool {
        let is_shared = self.sender.as_ref().is_some_and(|sender| sender.receiver_count() > 1);
        !is_shared && self.subscribers.topic_count() == 1
    }
}

impl Drop for Subscription {
    fn drop(&mut self) {
        self.sender = None;
        self.subscribers.remove_if_unused(&self.topic);
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::time::timeout;

    use super::*;

    fn releases(name: &str) -> Topic {
        Topic::Releases(name.to_owned())
    }

    fn departures() -> Topic {
        Topic::Departures("job".to_owned())
    }

    #[tokio::test]
    async fn subscribers_are_notified_only_of_their_name() {
        let subscribers = Arc::new(Subscribers::default());
        let mut a = subscribers.subscribe(releases("a"));
        let mut also_a = subscribers.subscribe(releases("a"));
        let mut b = subscribers.subscribe(releases("b"));
        subscribers.notify("a");
        a.recv().await;
        also_a.recv().await;
        assert!(!b.notifications.has_changed().unwrap());
        subscribers.notify_all();
        b.recv().await;
        drop((a, also_a, b));
        assert!(subscribers.is_empty());
    }

    #[test]
    fn unsubscribing_during_notification_leaves_no_entry() {
        struct Leave(Mutex<Option<Subscription>>);
        impl std::task::Wake for Leave {
            fn wake(self: Arc<Self>) {
                locked(&self.0).take();
            }
        }
        let subscribers = Arc::new(Subscribers::default());
        let subscription = subscribers.subscribe(releases("job"));
        let mut notifications = subscription.notifications.clone();
        let waker = Arc::new(Leave(Mutex::new(Some(subscription)))).into();
        let mut changed = std::pin::pin!(notifications.changed());
        assert!(changed.as_mut().poll(&mut std::task::Context::from_waker(&waker)).is_pending());
        subscribers.notify("job");
        assert!(subscribers.is_empty());
    }

    #[tokio::test]
    async fn departure_notifies_only_the_successor() {
        let subscribers = Arc::new(Subscribers::default());
        for (origin, departure) in [("a", Departure::Uncertain), ("a!", Departure::LeaseEnded)] {
            let early = subscribers.subscribe(departures());
            let late = subscribers.subscribe(departures());
            let mut late = std::pin::pin!(late.recv_from("a"));
            subscribers.notify("\u{3}job\u{3}b!");
            assert!(timeout(Duration::ZERO, &mut late).await.is_err());
            subscribers.notify(&format!("{DEPARTURE_MARK}job{DEPARTURE_MARK}{origin}"));
            assert_eq!((early.recv_from("a").await, late.await), (departure, departure));
        }
        let lost = subscribers.subscribe(departures());
        subscribers.notify_all();
        assert_eq!(
            lost.recv_from("a").await,
            Departure::Uncertain,
            "a broken connection was reported as an ended lease"
        );
    }
}
