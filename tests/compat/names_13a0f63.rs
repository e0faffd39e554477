//! Frozen: every public item, method, field and variant of `13a0f63`, generated once from its rustdoc JSON.
//!
//! Nothing here runs. It stops compiling when a name is removed or renamed, or an exhaustive type gains a member.

#![allow(unused, irrefutable_let_patterns, clippy::all, reason = "generated code that only has to compile")]

use std::fmt::{Debug, Display};
use std::{hash::Hash, ops::DerefMut, path::{Path, PathBuf}, sync::Arc, time::Duration};

use axum::{body::Bytes, http::request::Parts};
use leasehold::{*, store::{*, kit::*}};
use ::object_store::PutPayload;
use serde::{Serialize, de::DeserializeOwned};

fn any<T>() -> T { unreachable!() }

mod root_names {
    use super::*;
    use leasehold::{AllOf, AnyOf, BreakMode, Clock, ClockKind, Config, Connect, Credentials, CredentialsProvider,
        Effect, Election, Error, ErrorKind, Eviction, Expiry, Fault, Faults, Fence, FenceMarks, Fenced, FencedGuard,
        FencedLeader, FencedLocks, FencedPermit, FencedReadGuard, FencingToken, Filesystem, Finding, Guarantees, Guard,
        HeldBy, Holder, HolderInfo, Leader, Lock, LockGuard, LockName, Locks, LocksBuilder, LossReason, Member,
        MemoryStore, MissingDriver, MultiGuard, Offer, Offers, Pass, Permit, Profile, Purpose, Quorum, ReadGuard, Realm,
        Registry, Require, Result, RwLock, Semaphore, Sequencer, Severity, Share, Shortfall, Space, StoreKind, StoreUrl,
        Tls, Validity, WaitStyle, connect, registry};
    fn f1<G: Guard>(a: impl FnMut(Lock<G>) -> Lock<G>) { _ = AllOf::<G>::each(any(), a); }
    fn f2<G: Guard>() { _ = (AllOf::<G>::acquire, AllOf::<G>::try_acquire); }
    fn f3<G: Guard>(a: impl FnMut(Lock<G>) -> Lock<G>) { _ = AnyOf::<G>::each(any(), a); }
    fn f4<G: Guard>() { _ = (AnyOf::<G>::acquire, AnyOf::<G>::try_acquire); }
    fn f5<G: Guard>(a: impl Into<String>) { _ = Connect::<G>::holder_info(any(), a); }
    fn f6<G: Guard>() { _ = (Connect::<G>::blocking, Connect::<G>::require, Connect::<G>::credentials,
        Connect::<G>::existing, Connect::<G>::call_timeout, Connect::<G>::clock, Connect::<G>::margin,
        Connect::<G>::ttl, Connect::<G>::wait); }
    fn f7(a: impl Into<String>, b: impl Into<String>) { _ = Credentials::new(a, b); }
    fn f8(a: impl Into<String>) { _ = Credentials::from_password(a); }
    fn f9<F, A, E>() where F: Fn() -> A + Send + Sync + 'static, A: Future<Output = Result<Credentials, E>> + Send +
        'static, E: Display { _ = CredentialsProvider::new::<F, A, E>; }
    fn f10<G: Guard>(a: impl Fn(&HeldBy) + Send + Sync + 'static) { _ = Election::<G>::on_wait(any(), a); }
    fn f11<G: Guard>(a: impl AsRef<[u8]>) { _ = Election::<G>::campaign(any(), a); }
    fn f12<G: Guard, W: Future>(a: impl AsRef<[u8]>, b: impl FnMut(Arc<Leader<G>>) -> W) {
        _ = Election::<G>::lead::<W>(any(), a, b); }
    fn f13<G: Guard>() { _ = (Election::<G>::ttl, Election::<G>::wait, Election::<G>::hold_at_least,
        Election::<G>::at_most, Election::<G>::lock_delay, Election::<G>::class, Election::<G>::leader,
        Election::<G>::observe); }
    fn f14(a: impl Into<String>) { _ = Error::new(any(), any(), a); }
    fn f15(a: impl Into<String>) { _ = Error::refused(any(), a); }
    fn f16(a: impl Into<String>) { _ = Error::invalid_config(a); }
    fn f17(a: impl Display) { _ = Error::no_answer(a, any(), any()); }
    fn f18(a: impl Into<String>) { _ = Error::unexpected_reply(a); }
    fn f19(a: impl Into<Box<(dyn std::error::Error + Send + Sync)>>) { _ = Error::with_source(any(), a); }
    fn f20(a: impl AsRef<Path>) { _ = Fence::open(a); }
    fn f21(a: impl AsRef<Path>) { _ = Fence::open_existing(a); }
    fn f22<F: Future>() { _ = Fence::write::<F>; }
    fn f23() { _ = (Fenced::<leasehold::LockGuard>::token, Fenced::<leasehold::LockGuard>::sequencer,
        Fenced::<leasehold::LockGuard>::release, Fenced::<leasehold::LockGuard>::into_parts); }
    fn f24(a: impl Into<String>) { _ = Finding::new(any(), any(), a); }
    fn f25(a: impl Into<String>) { _ = Finding::info(any(), a); }
    fn f26(a: impl Into<String>) { _ = Finding::warning(any(), a); }
    fn f27(a: impl Into<String>) { _ = Finding::error(any(), a); }
    fn f28(a: impl Into<String>) { _ = Finding::about(any(), a); }
    fn f29<S: Guard>() { _ = (any::<S::Read>, any::<S::Permit>); }
    fn f30(a: impl Into<String>) { _ = HolderInfo::new(a, any(), any()); }
    fn f31<G: Guard>(a: impl AsRef<[u8]>) { _ = Leader::<G>::proclaim(any(), a); }
    fn f32<G: Guard>() { _ = Leader::<G>::resign; }
    fn f33<G: Guard>(a: impl Fn(&HeldBy) + Send + Sync + 'static) { _ = Lock::<G>::on_wait(any(), a); }
    fn f34<G: Guard>() { _ = (Lock::<G>::ttl, Lock::<G>::wait, Lock::<G>::hold_at_least, Lock::<G>::at_most,
        Lock::<G>::lock_delay, Lock::<G>::class, Lock::<G>::DEFAULT_TTL, Lock::<G>::MIN_TTL, Lock::<G>::MAX_TTL,
        Lock::<G>::fixed, Lock::<G>::as_holder, Lock::<G>::acquire, Lock::<G>::try_acquire); }
    fn f35(a: impl AsRef<str>) { _ = LockName::new(a); }
    fn f36<G: Guard>(a: impl AsRef<str>) { _ = Locks::<G>::lock(any(), a); }
    fn f37<G: Guard>(a: impl AsRef<str>) { _ = Locks::<G>::rw_lock(any(), a); }
    fn f38<G: Guard>(a: impl AsRef<str>) { _ = Locks::<G>::semaphore(any(), a, any()); }
    fn f39<G: Guard>(a: impl AsRef<str>) { _ = Locks::<G>::election(any(), a); }
    fn f40<G: Guard, N: AsRef<str>>(a: impl IntoIterator<Item = N>) { _ = Locks::<G>::all::<N>(any(), a); }
    fn f41<G: Guard, N: AsRef<str>>(a: impl IntoIterator<Item = N>) { _ = Locks::<G>::any_of::<N>(any(), a); }
    fn f42<G: Guard>(a: impl AsRef<str>) { _ = Locks::<G>::inspect(any(), a); }
    fn f43<G: Guard>(a: impl AsRef<str>) { _ = Locks::<G>::inspect_in(any(), any(), a); }
    fn f44<G: Guard>(a: impl AsRef<str>) { _ = Locks::<G>::waiters_in(any(), any(), a); }
    fn f45<G: Guard>(a: impl AsRef<str>) { _ = Locks::<G>::break_lock(any(), a, any(), any()); }
    fn f46<G: Guard>() { _ = (Locks::<G>::blocking, Locks::<G>::guarantees, Locks::<G>::realm, Locks::<G>::require,
        Locks::<G>::check, Locks::<G>::list, Locks::<G>::list_in, Locks::<G>::new_realm, Locks::<G>::diagnose,
        Locks::<G>::close); }
    fn f47(a: impl LockStore) { _ = Locks::new(a); }
    fn f48(a: impl LockStore) { _ = Locks::builder(a); }
    fn f49(a: impl Into<String>) { _ = LocksBuilder::holder_info(any(), a); }
    fn f50<F>(a: impl AsRef<str>, b: impl Fn() -> F + Send + Sync + 'static) where F: Future<Output = Result<Arc<(dyn
        LockStore)>>> + Send + 'static { _ = Member::opened_by::<F>(a, b); }
    fn f51(a: impl IntoIterator<Item = leasehold::LockGuard>) { _ = MultiGuard::<leasehold::LockGuard>::join(a); }
    fn f52<F: Future>() { _ = MultiGuard::<leasehold::LockGuard>::while_held::<F>; }
    fn f53() { _ = (MultiGuard::<leasehold::LockGuard>::guards, MultiGuard::<leasehold::LockGuard>::into_guards,
        MultiGuard::<leasehold::LockGuard>::remaining, MultiGuard::<leasehold::LockGuard>::is_valid,
        MultiGuard::<leasehold::LockGuard>::check, MultiGuard::<leasehold::LockGuard>::lost,
        MultiGuard::<leasehold::LockGuard>::release); }
    fn f54(a: impl Into<String>) { _ = Profile::at(a); }
    fn f55<M: Into<Member>>(a: impl IntoIterator<Item = M>) { _ = Quorum::open::<M>(a); }
    fn f56(a: impl AsRef<str>) { _ = Realm::new(a); }
    fn f57(a: impl AsRef<str>) { _ = Registry::connect(any(), a); }
    fn f58(a: impl Driver) { _ = Registry::with(any(), a); }
    fn f59<G: Guard>(a: impl Fn(&HeldBy) + Send + Sync + 'static) { _ = RwLock::<G>::on_wait(any(), a); }
    fn f60<G: Guard>() { _ = (RwLock::<G>::ttl, RwLock::<G>::wait, RwLock::<G>::hold_at_least, RwLock::<G>::at_most,
        RwLock::<G>::lock_delay, RwLock::<G>::class, RwLock::<G>::read, RwLock::<G>::try_read, RwLock::<G>::write,
        RwLock::<G>::try_write); }
    fn f61<G: Guard>(a: impl Fn(&HeldBy) + Send + Sync + 'static) { _ = Semaphore::<G>::on_wait(any(), a); }
    fn f62<G: Guard>() { _ = (Semaphore::<G>::ttl, Semaphore::<G>::wait, Semaphore::<G>::hold_at_least,
        Semaphore::<G>::at_most, Semaphore::<G>::lock_delay, Semaphore::<G>::class, Semaphore::<G>::acquire,
        Semaphore::<G>::try_acquire); }
    fn f63(a: impl Into<String>) { _ = StoreUrl::new(a); }
    fn f64(a: impl Into<String>) { _ = StoreUrl::with_user(any(), a, any()); }
    fn f65(a: impl Into<String>) { _ = StoreUrl::with_host(any(), a, any()); }
    fn f66(a: impl Into<String>) { _ = StoreUrl::with_path(any(), a); }
    fn f67(a: impl Into<String>, b: impl Into<String>) { _ = StoreUrl::with_key(any(), a, b); }
    fn f68(a: impl Into<PathBuf>) { _ = Tls::with_ca(a); }
    fn f69(a: impl Into<PathBuf>, b: impl Into<PathBuf>) { _ = Tls::identity(any(), a, b); }
    fn f70<F: Future>() { _ = Validity::while_held::<F>; }
    fn members() {
        let (BreakMode::Revoke | BreakMode::Now) = any::<BreakMode>();
        _ = (Clock::system, Clock::for_tests, Clock::with_margin, Clock::now, Clock::margin, Clock::valid_until,
            Clock::until, Clock::sleep_until);
        let (ClockKind::Monotonic | ClockKind::BootTime | ClockKind::Wall) = any::<ClockKind>() else { return };
        let Config { locks: _, .. } = any::<Config>();
        _ = (Config::connect, Config::profile);
        _ = Connect::for_correctness;
        _ = (Credentials::user, Credentials::password);
        _ = CredentialsProvider::credentials;
        let (Effect::None | Effect::Unknown) = any::<Effect>();
        _ = (Error::kind, Error::is_retryable, Error::may_have_taken_effect, Error::held_by, Error::loss);
        let (ErrorKind::InvalidName | ErrorKind::InvalidConfig | ErrorKind::TooWeak | ErrorKind::Contended |
            ErrorKind::Lost | ErrorKind::Fenced | ErrorKind::Unavailable | ErrorKind::TimedOut | ErrorKind::Denied |
            ErrorKind::Closed | ErrorKind::Cancelled | ErrorKind::Protocol) = any::<ErrorKind>() else { return };
        let Eviction { evicted: _, token: _, free_in: _, .. } = any::<Eviction>();
        _ = Eviction::new;
        let (Expiry::Ttl(_) | Expiry::Session(_) | Expiry::Connection) = any::<Expiry>() else { return };
        let (Fault::Crash | Fault::PowerLoss | Fault::FailOver | Fault::MinorityLoss | Fault::ClockStep | Fault::Pause |
            Fault::Restore) = any::<Fault>() else { return };
        _ = Fault::ALL;
        _ = (Faults::NONE, Faults::ALL, Faults::of, Faults::contains, Faults::is_empty, Faults::iter);
        _ = (Fence::in_memory, Fence::filesystem, Fence::enter, Fence::admit, Fence::enter_blocking, Fence::raise,
            Fence::adopt, Fence::highest, Fence::list, Fence::realm);
        _ = FenceMarks::admit;
        _ = Fenced::<LockGuard>::downgrade;
        _ = Fenced::<ReadGuard>::try_upgrade;
        _ = (FencingToken::new, FencingToken::of_share, FencingToken::is_shared, FencingToken::realm,
            FencingToken::number);
        let (Filesystem::Disk | Filesystem::Memory | Filesystem::Shared(_)) = any::<Filesystem>();
        _ = (Filesystem::of, Filesystem::is_mounted_alone);
        let Finding { severity: _, code: _, subject: _, text: _, .. } = any::<Finding>();
        _ = (Finding::guarantees, Finding::quorum, Finding::shortest_ttl, Finding::longest_ttl,
            Finding::longest_accepted_ttl, Finding::for_ttl);
        let Guarantees { records_survive: _, tokens_survive: _, expiry: _, waiting: _, offers: _, .. } =
            any::<Guarantees>();
        _ = (Guarantees::NONE, Guarantees::FOR_CORRECTNESS, Guarantees::of_consensus, Guarantees::records_survive,
            Guarantees::tokens_survive, Guarantees::expiry, Guarantees::waiting, Guarantees::offers,
            Guarantees::shortfalls);
        let HeldBy { holder: _, info: _, share: _, value: _, token: _, held_for: _, remaining: _, ahead: _, vacant: _,
            .. } = any::<HeldBy>();
        _ = HeldBy::holder;
        _ = (Holder::fresh, Holder::from_u128, Holder::as_u128);
        let HolderInfo { host: _, pid: _, text: _, .. } = any::<HolderInfo>();
        _ = (HolderInfo::MAX_TEXT_BYTES, HolderInfo::of_this_process);
        _ = Leader::<Fenced<LockGuard>>::epoch;
        _ = (LockGuard::token_if_any, LockGuard::renew, LockGuard::waive_hold, LockGuard::release,
            LockGuard::downgrade);
        _ = (LockName::MAX_BYTES, LockName::as_str);
        _ = (Locks::DEFAULT_CALL_TIMEOUT, Locks::builder_of, Locks::for_correctness);
        _ = (LocksBuilder::call_timeout, LocksBuilder::clock, LocksBuilder::margin, LocksBuilder::ttl,
            LocksBuilder::wait, LocksBuilder::build);
        let (LossReason::Expired | LossReason::NotHeld | LossReason::SessionEnded | LossReason::Released) =
            any::<LossReason>() else { return };
        _ = (MemoryStore::end_sessions, MemoryStore::forget, MemoryStore::FINDING_CODES, MemoryStore::new,
            MemoryStore::with_clock, MemoryStore::with_sessions, MemoryStore::without_queue);
        let MissingDriver { schemes: _, feature: _ } = any::<MissingDriver>();
        let (Offer::Read | Offer::Permits | Offer::Downgrade | Offer::Upgrade | Offer::Publish | Offer::Linger) =
            any::<Offer>() else { return };
        _ = Offer::ALL;
        _ = (Offers::NONE, Offers::ALL, Offers::of, Offers::contains, Offers::is_empty, Offers::iter);
        _ = (Pass::name, Pass::token);
        _ = (Permit::token_if_any, Permit::renew, Permit::waive_hold, Permit::release);
        let Profile { url: _, url_env: _, store: _, password_file: _, purpose: _, ttl: _, wait: _, call_timeout: _,
            margin: _, holder_info: _, require: _, .. } = any::<Profile>();
        _ = (Profile::store_url, Profile::connect);
        let (Purpose::Efficiency | Purpose::Correctness) = any::<Purpose>() else { return };
        _ = (Quorum::FINDING_CODES, Quorum::DEFAULT_LONGEST_TTL, Quorum::longest_ttl, Quorum::member_timeout);
        _ = (ReadGuard::token_if_any, ReadGuard::renew, ReadGuard::waive_hold, ReadGuard::release,
            ReadGuard::try_upgrade);
        _ = (Realm::fresh, Realm::as_str);
        _ = (Registry::new, Registry::without, Registry::kinds, Registry::missing, Registry::open,
            Registry::open_existing, Registry::init_script, Registry::init, Registry::prune);
        let Require { records_survive: _, tokens_survive: _, expiry: _, waiting: _, offers: _, .. } = any::<Require>();
        _ = (Sequencer::new, Sequencer::name, Sequencer::token, Sequencer::holder);
        let (Severity::Info | Severity::Warning | Severity::Error) = any::<Severity>();
        let (Share::Lock | Share::Write | Share::Read | Share::Permit(_)) = any::<Share>() else { return };
        _ = (Share::limit, Share::is_exclusive, Share::space, Share::needs);
        let (Shortfall::Records(_) | Shortfall::NoTokens | Shortfall::Tokens(_) | Shortfall::Expiry(_) |
            Shortfall::Waiting(_) | Shortfall::Offers(_)) = any::<Shortfall>() else { return };
        let (Space::Locks | Space::Permits) = any::<Space>();
        let StoreKind { schemes: _, example: _, at_best: _, provided: _ } = any::<StoreKind>();
        _ = (StoreUrl::reveal, StoreUrl::endpoints, StoreUrl::login, StoreUrl::duration, StoreUrl::number,
            StoreUrl::flag, StoreUrl::duration_in, StoreUrl::with_credentials, StoreUrl::without_key, StoreUrl::scheme,
            StoreUrl::user, StoreUrl::password, StoreUrl::credentials, StoreUrl::hosts, StoreUrl::path, StoreUrl::value,
            StoreUrl::only_keys);
        let Tls { ca: _, certificate: _, key: _, .. } = any::<Tls>();
        _ = (Tls::KEYS, Tls::from_url, Tls::check, Tls::read);
        _ = (Validity::sleep_blocking, Validity::validity, Validity::name, Validity::holder, Validity::ttl,
            Validity::remaining, Validity::is_valid, Validity::check, Validity::renewal_failure, Validity::lost,
            Validity::renewed);
        let (WaitStyle::Polled | WaitStyle::Notified | WaitStyle::Queued) = any::<WaitStyle>() else { return };
    }
    fn connects() { _ = connect(""); }
}

mod store_names {
    use super::*;
    use leasehold::store::{Attempt, BreakMode, Claim, Clock, ClockKind, Contention, Converter, Credentials,
        CredentialsProvider, Driver, Effect, Error, ErrorKind, Eviction, Expiry, Fault, Faults, FencingToken, Finding,
        Guarantees, HandOver, HeldBy, Holder, HolderInfo, KeyValue, Lease, LockName, LockStore, Locks, LossReason,
        MemoryDriver, MissingDriver, Moment, Offer, Offers, ParseHolderError, ParseTokenError, PemFile, PendingSession,
        PollInterval, Publisher, QuorumDriver, RaiseOutcome, Realm, RecordStore, Registry, ReleaseOutcome, Renewal,
        RenewalBatch, RenewalOutcome, Result, Retention, Session, Severity, Share, Space, StoreCall, StoreKind,
        StoreParts, StoreUrl, StoredRecord, Suspender, Tls, TlsFiles, TokenRaiser, WaitStyle, async_trait};
    fn f1(a: impl Into<Arc<[u8]>>) { _ = Claim::with_value(any(), a); }
    fn f2<T: Send + Sync + 'static>(a: impl FnOnce() -> T) { _ = Claim::store_state::<T>(any(), a); }
    fn f3<T: Send + Sync + 'static>() { _ = Claim::store_state_if_any::<T>; }
    fn f4<S: Converter>() { _ = S::convert; }
    fn f5<S: Driver>() { _ = (S::kind, S::takes_credentials, S::open, S::open_existing, S::init_script, S::init,
        S::prune); }
    fn f6<S: HandOver>() { _ = S::pass; }
    fn f7<S: LockStore>() { _ = (S::guarantees, S::realm, S::request, S::wait, S::renew, S::release, S::token_raiser,
        S::converter, S::publisher, S::hand_over, S::inspect, S::waiters, S::list, S::break_lock, S::new_realm,
        S::diagnose, S::close, S::request_owned, S::release_owned); }
    fn f8(a: impl Display) { _ = PemFile::refuse(any(), a); }
    fn f9<S: Publisher>() { _ = (S::publish, S::changed); }
    fn f10<S: RecordStore>() { _ = (S::read_record, S::replace_record); }
    fn f11(a: impl IntoIterator<Item = Claim>) { _ = RenewalBatch::new(any(), a); }
    fn f12<S: TokenRaiser>() { _ = (S::raise, S::record_store); }
    fn members() {
        let (Attempt::Granted(_) | Attempt::Held(_)) = any::<Attempt>();
        _ = (Claim::new, Claim::queueing, Claim::for_member, Claim::with_share, Claim::name, Claim::holder,
            Claim::share, Claim::may_be_shared, Claim::ttl, Claim::lock_delay, Claim::value, Claim::is_fixed,
            Claim::queues, Claim::info, Claim::is_in_doubt, Claim::clear_doubt, Claim::retire, Claim::is_retired);
        let Contention { by: _, retry_after: _, version: _, session: _, poll_interval: _, .. } = any::<Contention>();
        _ = (Contention::new, Contention::with_version, Contention::polled_every, Contention::on_session);
        _ = KeyValue::as_str;
        let Lease { ttl: _, token: _, session: _, retention: _, .. } = any::<Lease>();
        _ = (Lease::new, Lease::on_session);
        let MemoryDriver = any::<MemoryDriver>();
        _ = (Moment::after, Moment::since);
        _ = (PemFile::bytes, PemFile::text);
        _ = PendingSession::established;
        _ = (PollInterval::new, PollInterval::constant, PollInterval::after);
        _ = (QuorumDriver::new, QuorumDriver::redlock);
        let (RaiseOutcome::Raised | RaiseOutcome::Refused) = any::<RaiseOutcome>();
        let (ReleaseOutcome::Held | ReleaseOutcome::NotHeld) = any::<ReleaseOutcome>();
        _ = (Renewal::answer, Renewal::lost, Renewal::not_held, Renewal::outcome);
        _ = (RenewalBatch::iter, RenewalBatch::leases, RenewalBatch::sessions, RenewalBatch::len,
            RenewalBatch::is_empty, RenewalBatch::sent, RenewalBatch::clock);
        let (RenewalOutcome::HeldFor(_) | RenewalOutcome::HeldSince(_, _) | RenewalOutcome::NotHeld) =
            any::<RenewalOutcome>();
        let (Retention::Complete | Retention::Since(_)) = any::<Retention>();
        _ = (Session::start, Session::key, Session::ttl, Session::remaining, Session::is_valid, Session::carry,
            Session::carries, Session::claims, Session::end, Session::lost);
        let StoreParts { scheme: _, hosts: _, path: _, user: _, password: _, keys: _, .. } = any::<StoreParts>();
        _ = StoreParts::to_url;
        let StoredRecord { realm: _, text: _ } = any::<StoredRecord>();
        _ = Suspender::suspend;
        let TlsFiles { ca: _, identity: _, .. } = any::<TlsFiles>();
    }
}

mod lock_core_names {
    use super::*;
    use lock_core::{AllOf, AnyOf, Attempt, BreakMode, Claim, Clock, ClockKind, Config, Connect, Contention, Converter,
        Credentials, CredentialsProvider, Driver, Effect, Election, Error, ErrorKind, Eviction, Expiry, Fault, Faults,
        Fence, FenceMarks, Fenced, FencedGuard, FencedLeader, FencedLocks, FencedPermit, FencedReadGuard, FencingToken,
        Filesystem, Finding, Guarantees, Guard, HandOver, HeldBy, Holder, HolderInfo, KeyValue, Leader, Lease, Lock,
        LockGuard, LockName, LockStore, Locks, LocksBuilder, LossReason, Member, MemoryDriver, MemoryStore,
        MissingDriver, Moment, MultiGuard, Offer, Offers, ParseHolderError, ParseTokenError, Pass, PemFile,
        PendingSession, Permit, PollInterval, Profile, Publisher, Purpose, Quorum, QuorumDriver, RaiseOutcome,
        ReadGuard, Realm, RecordStore, Registry, ReleaseOutcome, Renewal, RenewalBatch, RenewalOutcome, Require, Result,
        Retention, RwLock, Semaphore, Sequencer, Session, Severity, Share, Shortfall, Space, StoreCall, StoreKind,
        StoreParts, StoreUrl, StoredRecord, Suspender, Tls, TlsFiles, TokenRaiser, Validity, WaitStyle, async_trait};
}

mod blocking_names {
    use super::*;
    use leasehold::blocking::{AllOf, AnyOf, BlockingGuard, Cancellation, Description, Election, FencedGuard,
        FencedLeader, FencedLocks, FencedPermit, FencedReadGuard, Leader, Leaders, Lock, LockGuard, Locks, MultiGuard,
        Permit, ReadGuard, RwLock, Semaphore, connect};
    fn f1<G: Guard>(a: impl AsRef<[u8]>) { _ = BlockingGuard::<leasehold::Leader<G>>::proclaim(any(), a); }
    fn f2<G: Guard>() { _ = BlockingGuard::<leasehold::Leader<G>>::resign; }
    fn f3<T>() { _ = BlockingGuard::<T>::into_async; }
    fn f4<W>(a: impl FnOnce(&Validity) -> W) { _ = BlockingGuard::<leasehold::LockGuard>::while_held::<W>(any(), a); }
    fn f5() { _ = (BlockingGuard::<leasehold::LockGuard>::renew, BlockingGuard::<leasehold::LockGuard>::release); }
    fn f6<W>(a: impl FnOnce(&leasehold::MultiGuard<leasehold::LockGuard>) -> W) {
        _ = BlockingGuard::<leasehold::MultiGuard<leasehold::LockGuard>>::while_held::<W>(any(), a); }
    fn f7() { _ = BlockingGuard::<leasehold::MultiGuard<leasehold::LockGuard>>::release; }
    fn f8<D>() { _ = Description::<D>::cancelled_by; }
    fn f9(a: impl Fn(&HeldBy) + Send + Sync + 'static) { _ = Description::<leasehold::Lock>::on_wait(any(), a); }
    fn f10() { _ = (Description::<leasehold::Lock>::ttl, Description::<leasehold::Lock>::wait,
        Description::<leasehold::Lock>::hold_at_least, Description::<leasehold::Lock>::at_most,
        Description::<leasehold::Lock>::lock_delay, Description::<leasehold::Lock>::class); }
    fn f11<G: Guard>(a: impl AsRef<[u8]>) { _ = Description::<leasehold::Election<G>>::campaign(any(), a); }
    fn f12<G: Guard, W>(a: impl AsRef<[u8]>, b: impl FnMut(&Leader<G>) -> W) {
        _ = Description::<leasehold::Election<G>>::lead::<W>(any(), a, b); }
    fn f13<G: Guard>() { _ = (Description::<leasehold::Election<G>>::leader,
        Description::<leasehold::Election<G>>::observe); }
    fn f14<G: Guard>() { _ = (Description::<leasehold::Lock<G>>::fixed, Description::<leasehold::Lock<G>>::as_holder,
        Description::<leasehold::Lock<G>>::acquire, Description::<leasehold::Lock<G>>::try_acquire); }
    fn f15<G: Guard>(a: impl FnMut(leasehold::Lock<G>) -> leasehold::Lock<G>) {
        _ = Description::<leasehold::AllOf<G>>::each(any(), a); }
    fn f16<G: Guard>() { _ = (Description::<leasehold::AllOf<G>>::acquire,
        Description::<leasehold::AllOf<G>>::try_acquire); }
    fn f17<G: Guard>(a: impl FnMut(leasehold::Lock<G>) -> leasehold::Lock<G>) {
        _ = Description::<leasehold::AnyOf<G>>::each(any(), a); }
    fn f18<G: Guard>() { _ = (Description::<leasehold::AnyOf<G>>::acquire,
        Description::<leasehold::AnyOf<G>>::try_acquire); }
    fn f19<G: Guard>() { _ = (Description::<leasehold::RwLock<G>>::read, Description::<leasehold::RwLock<G>>::try_read,
        Description::<leasehold::RwLock<G>>::write, Description::<leasehold::RwLock<G>>::try_write); }
    fn f20<G: Guard>() { _ = (Description::<leasehold::Semaphore<G>>::acquire,
        Description::<leasehold::Semaphore<G>>::try_acquire); }
    fn f21<G: Guard>(a: impl AsRef<str>) { _ = Locks::<G>::lock(any(), a); }
    fn f22<G: Guard>(a: impl AsRef<str>) { _ = Locks::<G>::rw_lock(any(), a); }
    fn f23<G: Guard>(a: impl AsRef<str>) { _ = Locks::<G>::semaphore(any(), a, any()); }
    fn f24<G: Guard>(a: impl AsRef<str>) { _ = Locks::<G>::election(any(), a); }
    fn f25<G: Guard, N: AsRef<str>>(a: impl IntoIterator<Item = N>) { _ = Locks::<G>::all::<N>(any(), a); }
    fn f26<G: Guard, N: AsRef<str>>(a: impl IntoIterator<Item = N>) { _ = Locks::<G>::any_of::<N>(any(), a); }
    fn f27<G: Guard>(a: impl AsRef<str>) { _ = Locks::<G>::inspect(any(), a); }
    fn f28<G: Guard>(a: impl AsRef<str>) { _ = Locks::<G>::inspect_in(any(), any(), a); }
    fn f29<G: Guard>(a: impl AsRef<str>) { _ = Locks::<G>::waiters_in(any(), any(), a); }
    fn f30<G: Guard>(a: impl AsRef<str>) { _ = Locks::<G>::break_lock(any(), a, any(), any()); }
    fn f31<G: Guard>() { _ = (Locks::<G>::to_async, Locks::<G>::guarantees, Locks::<G>::realm, Locks::<G>::require,
        Locks::<G>::check, Locks::<G>::list, Locks::<G>::list_in, Locks::<G>::new_realm, Locks::<G>::diagnose,
        Locks::<G>::close); }
    fn members() {
        _ = BlockingGuard::<leasehold::LockGuard>::downgrade;
        _ = BlockingGuard::<Fenced<leasehold::LockGuard>>::downgrade;
        _ = BlockingGuard::<leasehold::ReadGuard>::try_upgrade;
        _ = BlockingGuard::<Fenced<leasehold::ReadGuard>>::try_upgrade;
        _ = (Cancellation::new, Cancellation::cancel, Cancellation::is_cancelled);
    }
    fn connects() { _ = connect(""); }
}

mod store_kit_names {
    use super::*;
    use leasehold::store::kit::{BatchExecutor, Batcher, ClockOffset, ConcurrencyLimit, ConcurrencyPermit,
        ConnectionPool, Connector, Heartbeat, HolderRecord, IdleConnections, OpQueue, PendingOp, Permit,
        PooledConnection, Priority, ReplyReceiver, ReplySender, SessionBackend, SessionHandle, Sessions, SingleFlight,
        Submission, TIMEOUT_RANGE, Taken, ask_plainly, certificate_refusal, check_duration, decode_name, encode_name,
        has_news, host_and_port, locked, refuse_beside, reply_channel, suggest_certificate, unix_seconds};
    fn f1<S: BatchExecutor>() { _ = (any::<S::Op>, any::<S::Reply>, S::batcher, S::execute); }
    fn f2<Op: Send + 'static, Reply: Send + 'static, E>() where E: BatchExecutor<Op = Op, Reply = Reply> {
        _ = Batcher::<Op, Reply>::run::<E>; }
    fn f3<Op: Send + 'static, Reply: Send + 'static, E>(a: impl FnOnce() -> Op) where E: BatchExecutor<Op = Op, Reply =
        Reply> { _ = Batcher::<Op, Reply>::submit::<E>(any(), a); }
    fn f4<Op: Send + 'static, Reply: Send + 'static>() { _ = (Batcher::<Op, Reply>::new, Batcher::<Op,
        Reply>::with_in_flight, Batcher::<Op, Reply>::in_background); }
    fn f5<C: Connector, Op, Reply>() { _ = ConnectionPool::<C>::acquire_for::<Op, Reply>; }
    fn f6<C: Connector>() { _ = (ConnectionPool::<C>::IDLE_TIMEOUT, ConnectionPool::<C>::BORROWED_IDLE_TIMEOUT,
        ConnectionPool::<C>::new, ConnectionPool::<C>::connector, ConnectionPool::<C>::add,
        ConnectionPool::<C>::close_idle, ConnectionPool::<C>::acquire, ConnectionPool::<C>::acquire_urgent); }
    fn f7<S: Connector>() { _ = (any::<S::Connection>, S::connect, S::is_alive); }
    fn f8<E>() { let (Heartbeat::Alive { since: _, ttl: _, granted: _, entries: _ } | Heartbeat::Gone) =
        any::<Heartbeat<E>>(); }
    fn f9<Extra>() { let HolderRecord { holder: _, info: _, since: _, extra: _, revoked: _, .. } =
        any::<HolderRecord<Extra>>(); }
    fn f10<Extra>() { _ = (HolderRecord::<Extra>::of, HolderRecord::<Extra>::blocker,
        HolderRecord::<Extra>::held_for); }
    fn f11<Extra: Serialize + DeserializeOwned>() { _ = (HolderRecord::<Extra>::encode,
        HolderRecord::<Extra>::decode); }
    fn f12<C: Send + 'static>() { _ = (IdleConnections::<C>::new, IdleConnections::<C>::take,
        IdleConnections::<C>::put_back, IdleConnections::<C>::clear); }
    fn f13<T>(a: impl Fn(&T) -> bool) { _ = OpQueue::<T>::take_batch(any(), any(), a); }
    fn f14<T>(a: impl Fn(&T) -> bool) { _ = OpQueue::<T>::take_urgent(any(), any(), a); }
    fn f15<T>() { _ = (OpQueue::<T>::new, OpQueue::<T>::is_empty, OpQueue::<T>::len, OpQueue::<T>::push); }
    fn f16<Op, Reply>() { let PendingOp { op: _, reply: _, submitted_at: _, .. } = any::<PendingOp<Op, Reply>>(); }
    fn f17<Op, Reply, K: Eq + Hash>(a: impl Fn(&Op) -> Option<K>) { _ = PendingOp::<Op, Reply>::split_by_key::<K>(any(),
        a); }
    fn f18<Op, Reply>(a: impl IntoIterator<Item = PendingOp<Op, Reply>>) { _ = PendingOp::<Op, Reply>::reject_all(a,
        any()); }
    fn f19<C: Connector>() { _ = (PooledConnection::<C>::connector, PooledConnection::<C>::is_reused,
        PooledConnection::<C>::take, PooledConnection::<C>::put_back, PooledConnection::<C>::close_idle); }
    fn f20<T>(a: impl FnOnce(Effect) -> Error) { _ = ReplyReceiver::<T>::recv(any(), a); }
    fn f21<T>() { _ = (ReplySender::<T>::is_wanted, ReplySender::<T>::set_sent, ReplySender::<T>::send); }
    fn f22<S: SessionBackend>() { _ = (any::<S::Handle>, any::<S::Entry>, S::session_ttl, S::open, S::granted_entry,
        S::heartbeat, S::confirm_lost, S::renew_single, S::delete_orphans); }
    fn f23<S: SessionHandle>() { _ = (S::session, S::has_room); }
    fn f24<B: SessionBackend>() { _ = (Sessions::<B>::new, Sessions::<B>::for_claim, Sessions::<B>::find,
        Sessions::<B>::renew_batch, Sessions::<B>::end_all); }
    fn f25<T: Clone + Send + Sync + 'static, F>(a: impl FnOnce() -> F) where F: Future<Output = Result<T>> + Send +
        'static { _ = SingleFlight::<T>::run::<F>(any(), a); }
    fn f26<E: BatchExecutor>() { let (Submission::Alone(_) | Submission::Batched(_)) = any::<Submission<E>>(); }
    fn f27<T>() { let Taken { batch: _, gone: _ } = any::<Taken<T>>(); }
    fn f28(a: impl Fn(usize, char) -> bool) { _ = encode_name(any(), a); }
    fn f29<T: ?Sized>() { _ = locked::<T>; }
    fn f30<T>() { _ = reply_channel::<T>; }
    fn members() {
        _ = (ClockOffset::of, ClockOffset::finding);
        _ = (ConcurrencyLimit::new, ConcurrencyLimit::try_acquire, ConcurrencyLimit::acquire);
        let (Priority::Normal | Priority::Urgent) = any::<Priority>() else { return };
    }
}

mod store_kit_sql_names {
    use super::*;
    use leasehold::store::kit::sql::{Client, FailOver, Home, Lent, PruneTrigger, TlsMode, before_first, check_pool_size,
        close_with_pool, connections_finding, name_of_row, pool_closed, row_name, row_name_of, with_literals,
        with_own_keys};
    fn f1<C, L: DerefMut<Target = C>>() { let (Client::Own(_) | Client::Lent(_)) = any::<Client<C, L>>(); }
    fn f2<L>() { _ = Lent::<L>::new; }
    fn f3<T>(a: std::result::Result<T, impl Display>) { _ = PruneTrigger::log::<T>(any(), a); }
    fn f4<T>(a: impl Future<Output = ()>) { _ = close_with_pool::<T>(any(), a, any()); }
    fn f5(a: impl FnMut(usize, &mut String)) { _ = with_literals(any(), a); }
    fn members() {
        let (FailOver::None | FailOver::Synchronous | FailOver::Asynchronous) = any::<FailOver>();
        _ = FailOver::from_url;
        let (Home::Name | Home::Share) = any::<Home>();
        _ = (Home::of, Home::of_seen);
        _ = (PruneTrigger::new, PruneTrigger::is_due);
        let (TlsMode::Disable | TlsMode::Allow | TlsMode::Prefer | TlsMode::Require | TlsMode::VerifyCa |
            TlsMode::VerifyFull) = any::<TlsMode>();
        _ = TlsMode::from_url;
    }
}

mod store_runtime_names {
    use super::*;
    use leasehold::store::runtime::{PerRuntime, background};
    fn f1<T: Send + Sync + 'static>(a: impl Fn() -> T + Send + Sync + 'static) { _ = PerRuntime::<T>::new(a); }
    fn f2<T: Send + Sync + 'static>() { _ = (PerRuntime::<T>::get, PerRuntime::<T>::all); }
}

mod testing_names {
    use super::*;
    use leasehold::testing::{Call, Disturbance, Faulty, Mix, Random, TestStore};
    fn f1(a: impl IntoIterator<Item = Disturbance>) { _ = Faulty::script(any(), any(), a); }
    fn f2<T: Copy>() { _ = Random::one_of::<T>; }
    fn f3(a: impl AsRef<str>) { _ = TestStore::lose(any(), a, any()); }
    fn members() {
        let (Call::Request | Call::Renew | Call::Release | Call::Raise | Call::Record | Call::Convert | Call::Publish |
            Call::Diagnose) = any::<Call>() else { return };
        let (Disturbance::Pass | Disturbance::Delay(_) | Disturbance::DelayBoth(_) | Disturbance::DelayReply(_) |
            Disturbance::Fail | Disturbance::FailApplied | Disturbance::LoseReply | Disturbance::Hang |
            Disturbance::ApplyLate(_) | Disturbance::ApplyTwice(_)) = any::<Disturbance>() else { return };
        _ = (Faulty::new, Faulty::random, Faulty::always, Faulty::heal, Faulty::lose, Faulty::calls,
            Faulty::late_calls_end);
        let Mix { fault_percent: _, max_delay: _, .. } = any::<Mix>();
        _ = Mix::new;
        _ = (Random::new, Random::next_u64, Random::below, Random::one_in, Random::duration_below);
        _ = (TestStore::new, TestStore::locks, TestStore::builder);
    }
}

mod store_random_names {
    use super::*;
    use leasehold::store::random::{bits128, hex128};
}

mod consul_names {
    use super::*;
    use leasehold::consul::{ConsulConfig, ConsulDriver, ConsulStore, FenceCondition};
    fn f1(a: impl IntoIterator<Item = impl Into<String>>) { _ = ConsulConfig::new(a); }
    fn f2(a: impl Into<String>) { _ = ConsulConfig::prefix(any(), a); }
    fn members() {
        let ConsulConfig { endpoints: _, prefix: _, token: _, credentials: _, datacenter: _, tls: _, lock_delay: _,
            response_timeout: _, connect_timeout: _, .. } = any::<ConsulConfig>();
        _ = ConsulConfig::from_url;
        let ConsulDriver = any::<ConsulDriver>();
        _ = (ConsulStore::FINDING_CODES, ConsulStore::connect, ConsulStore::fence_condition);
        let FenceCondition { key: _, session: _, index: _, .. } = any::<FenceCondition>();
    }
}

mod etcd_names {
    use super::*;
    use leasehold::etcd::{EtcdConfig, EtcdDriver, EtcdStore, FenceCondition};
    fn f1(a: impl IntoIterator<Item = impl Into<String>>) { _ = EtcdConfig::new(a); }
    fn f2(a: impl Into<String>) { _ = EtcdConfig::prefix(any(), a); }
    fn members() {
        let EtcdConfig { endpoints: _, prefix: _, login: _, credentials: _, tls: _, response_timeout: _,
            connect_timeout: _, .. } = any::<EtcdConfig>();
        _ = EtcdConfig::from_url;
        let EtcdDriver = any::<EtcdDriver>();
        _ = (EtcdStore::from_client, EtcdStore::FINDING_CODES, EtcdStore::connect, EtcdStore::fence_condition);
        let FenceCondition { key: _, create_revision: _, mod_revision: _, .. } = any::<FenceCondition>();
    }
}

mod mysql_names {
    use super::*;
    use leasehold::mysql::{AdvisoryStore, FENCE_SQL, FailOver, FenceCondition, Mode, MySqlConfig, MySqlDriver,
        MySqlStore, Table, TlsMode, init};
    fn f1(a: impl Into<Sequencer>) { _ = FenceCondition::admit(any(), any(), a); }
    fn f2(a: impl IntoIterator<Item = (String, u16)>) { _ = MySqlConfig::new(a, any()); }
    fn members() {
        _ = (AdvisoryStore::FINDING_CODES, AdvisoryStore::connect);
        _ = (FenceCondition::of_table, FenceCondition::check, FenceCondition::check_read, FenceCondition::check_permit);
        let (Mode::Rows | Mode::Advisory) = any::<Mode>() else { return };
        let MySqlConfig { hosts: _, socket: _, user: _, password: _, credentials: _, tls_mode: _, tls: _, table: _,
            mode: _, failover: _, connections: _, connect_timeout: _, response_timeout: _, poll_interval: _,
            prune_after: _, .. } = any::<MySqlConfig>();
        _ = (MySqlConfig::DEFAULT_CONNECTIONS, MySqlConfig::DEFAULT_CONNECT_TIMEOUT,
            MySqlConfig::DEFAULT_RESPONSE_TIMEOUT, MySqlConfig::DEFAULT_POLL_INTERVAL, MySqlConfig::DEFAULT_PRUNE_AFTER,
            MySqlConfig::from_url);
        let MySqlDriver = any::<MySqlDriver>();
        _ = (MySqlStore::connect, MySqlStore::from_pool, MySqlStore::fence_condition, MySqlStore::prune,
            MySqlStore::FINDING_CODES);
        _ = (Table::DEFAULT, Table::parse, Table::database, Table::name);
    }
}

mod postgres_names {
    use super::*;
    use leasehold::postgres::{AdvisoryStore, FENCE_SQL, FailOver, FenceCondition, KeyForm, Mode, PostgresConfig,
        PostgresDriver, PostgresStore, Table, TlsMode, init};
    fn f1(a: impl Into<Sequencer>) { _ = FenceCondition::admit(any(), any(), a); }
    fn f2(a: impl IntoIterator<Item = (String, Option<u16>)>) { _ = PostgresConfig::new(a); }
    fn members() {
        _ = (AdvisoryStore::connect, AdvisoryStore::FINDING_CODES);
        _ = (FenceCondition::of_table, FenceCondition::check, FenceCondition::demand, FenceCondition::check_share,
            FenceCondition::demand_share);
        let (KeyForm::Raw | KeyForm::Sqlx | KeyForm::WithAdvisoryLock | KeyForm::Madelson) = any::<KeyForm>() else {
            return };
        let (Mode::Rows | Mode::Advisory(_)) = any::<Mode>() else { return };
        let PostgresConfig { hosts: _, user: _, password: _, credentials: _, database: _, tls_mode: _, tls: _,
            application_name: _, table: _, mode: _, pooler: _, failover: _, connections: _, connect_timeout: _,
            response_timeout: _, poll_interval: _, prune_after: _, .. } = any::<PostgresConfig>();
        _ = (PostgresConfig::DEFAULT_CONNECTIONS, PostgresConfig::DEFAULT_CONNECT_TIMEOUT,
            PostgresConfig::DEFAULT_RESPONSE_TIMEOUT, PostgresConfig::DEFAULT_POLL_INTERVAL,
            PostgresConfig::DEFAULT_PRUNE_AFTER, PostgresConfig::from_url);
        let PostgresDriver = any::<PostgresDriver>();
        _ = (PostgresStore::connect, PostgresStore::from_pool, PostgresStore::fence_condition, PostgresStore::prune,
            PostgresStore::FINDING_CODES);
        _ = (Table::DEFAULT, Table::DEFAULT_ADVISORY, Table::parse, Table::schema, Table::name);
    }
}

mod redis_names {
    use super::*;
    use leasehold::redis::{FENCE_SCRIPT, OwnConnection, RedisConfig, RedisDriver, RedisStore, Topology};
    fn f1(a: impl Into<OwnConnection>) { _ = RedisStore::from_connection(a, any()); }
    fn members() {
        let RedisConfig { topology: _, user: _, password: _, credentials: _, sentinel_user: _, sentinel_password: _,
            database: _, tls: _, prefix: _, connect_timeout: _, response_timeout: _, wait: _, wait_timeout: _, .. } =
            any::<RedisConfig>();
        _ = (RedisConfig::DEFAULT_PREFIX, RedisConfig::DEFAULT_CONNECT_TIMEOUT, RedisConfig::DEFAULT_RESPONSE_TIMEOUT,
            RedisConfig::DEFAULT_WAIT_TIMEOUT, RedisConfig::new, RedisConfig::from_url);
        let RedisDriver = any::<RedisDriver>();
        _ = (RedisStore::connect, RedisStore::FINDING_CODES);
        let (Topology::Server(_, _) | Topology::Socket(_) | Topology::Sentinels { hosts: _, service: _ } |
            Topology::Cluster(_) | Topology::OwnConnection) = any::<Topology>() else { return };
    }
}

mod sqlite_names {
    use super::*;
    use leasehold::sqlite::{SqliteConfig, SqliteDriver, SqliteStore};
    fn f1(a: impl Into<PathBuf>) { _ = SqliteConfig::new(a); }
    fn members() {
        let SqliteConfig { path: _, busy_timeout: _, poll_interval: _, adopt: _, existing: _, .. } =
            any::<SqliteConfig>();
        _ = (SqliteConfig::DEFAULT_BUSY_TIMEOUT, SqliteConfig::DEFAULT_POLL_INTERVAL, SqliteConfig::from_url);
        let SqliteDriver = any::<SqliteDriver>();
        _ = (SqliteStore::FINDING_CODES, SqliteStore::open, SqliteStore::commits);
    }
}

mod zk_names {
    use super::*;
    use leasehold::zk::{FenceCondition, Login, ZkConfig, ZkDriver, ZkStore};
    fn f1(a: impl IntoIterator<Item = impl Into<String>>, b: impl Into<String>) { _ = ZkConfig::new(a, b); }
    fn members() {
        let FenceCondition { path: _, version: _, czxid: _, .. } = any::<FenceCondition>();
        let (Login::Digest(_, _) | Login::Sasl(_, _)) = any::<Login>() else { return };
        let ZkConfig { servers: _, prefix: _, login: _, tls: _, response_timeout: _, connect_timeout: _, tick: _, .. } =
            any::<ZkConfig>();
        _ = ZkConfig::from_url;
        let ZkDriver = any::<ZkDriver>();
        _ = (ZkStore::connect, ZkStore::FINDING_CODES, ZkStore::fence_condition);
    }
}

mod http_names {
    use super::*;
    use leasehold::http::{FenceLayer, FenceService, SEQUENCER, set_sequencer};
    fn f1(a: impl Fn(&Parts) -> String + Send + Sync + 'static) { _ = FenceLayer::new(any(), a); }
}

mod object_store_names {
    use super::*;
    use leasehold::object_store::{FencedObjects};
    fn f1(a: impl Into<PutPayload>) { _ = FencedObjects::put(any(), any(), any(), a); }
    fn f2<C: Into<PutPayload>>(a: impl FnMut(Option<Bytes>) -> C) { _ = FencedObjects::update::<C>(any(), any(), any(),
        a); }
    fn members() {
        _ = FencedObjects::new;
    }
}

mod lock_conformance_names {
    use super::*;
    use lock_conformance::{Deployment, Factory, Failure, KillableServers, Outcome, Random, Report, Rotation,
        ServerControls, Suite, Verdict, async_trait, run, run_each, survive_rotation, try_fence};
    fn f1<S: Deployment>() { _ = (S::open, S::inflict, S::end_sessions); }
    fn f2<S: Factory>() { _ = (S::deploy, S::deploy_for, S::ttl, S::finding_codes, S::faults, S::ends_sessions); }
    fn f3<S: Send + 'static>() { _ = (KillableServers::<S>::new, KillableServers::<S>::expect_passed); }
    fn f4<'a>() { let Rotation { url: _, user: _, first: _, second: _, ttl: _ } = any::<Rotation>(); }
    fn f5<S>() { let ServerControls { start: _, restart: _, pause: _, resume: _, url: _ } =
        any::<ServerControls<S>>(); }
    fn f6(a: impl Factory) { _ = Suite::new(a); }
    fn f7(a: impl Into<String>) { _ = Suite::only(any(), a); }
    fn f8(a: impl Factory) { _ = run(a); }
    fn f9(a: impl IntoIterator<Item = (&'static str, Arc<(dyn Factory)>)>) { _ = run_each(a); }
    fn f10(a: impl FnOnce()) { _ = survive_rotation(any(), any(), a); }
    fn f11(a: impl AsyncFnMut(&LockName, &FencingToken) -> bool) { _ = try_fence(a); }
    fn members() {
        let Outcome { case: _, verdict: _, took: _, .. } = any::<Outcome>();
        _ = (Report::outcomes, Report::failed, Report::is_clean);
        _ = (Suite::case_names, Suite::deadline, Suite::threads, Suite::to_first_failure, Suite::run);
        let (Verdict::Passed | Verdict::Failed(_) | Verdict::Ignored(_)) = any::<Verdict>();
    }
}

mod lock_conformance_contention_names {
    use super::*;
    use lock_conformance::contention::{ALL_SHARES, Client, Crowd, Held, Load, Observation, Observations, Subject,
        Witness};
    fn f1(a: impl Fn(&Observations) -> bool + Clone + Send + 'static) { _ = Crowd::run(any(), any(), a); }
    fn f2<S: Witness>() { _ = (S::time, S::note, S::note_share, S::access); }
    fn members() {
        let Client { witness: _, locks: _, random: _, names: _, shares: _, pace: _ } = any::<Client>();
        _ = Client::run;
        let Crowd { clients: _, shares: _, ttl: _, pace: _ } = any::<Crowd>();
        let (Held::Lock(_) | Held::Read(_) | Held::Permit(_)) = any::<Held>();
        _ = (Held::token, Held::renew, Held::release);
        _ = (Load::start, Load::go_on, Load::end);
        let Observation { name: _, realm: _, holder: _, conversions: _, lease: _ } = any::<Observation>();
        _ = (Observations::note, Observations::len, Observations::is_empty, Observations::histories,
            Observations::check);
        let Subject { realm: _, space: _, name: _ } = any::<Subject>();
    }
}

mod lock_conformance_history_names {
    use super::*;
    use lock_conformance::history::{Access, History, ObservedLease, Violation};
    fn members() {
        let Access { token: _, share: _ } = any::<Access>();
        let History { leases: _, admitted: _ } = any::<History>();
        _ = (History::check, History::most_believers);
        let ObservedLease { token: _, share: _, was_downgraded: _, invoked: _, returned: _, expires: _, released: _,
            believed_until: _, confirmed: _ } = any::<ObservedLease>();
        let (Violation::TokenRepeats(_) | Violation::TokenFell(_, _) | Violation::TwoLeases(_, _) |
            Violation::TwoBelievers(_, _) | Violation::StrangerSucceeded(_, _) | Violation::FencePassed(_, _)) =
            any::<Violation>() else { return };
    }
}

mod lock_conformance_steps_names {
    use super::*;
    use lock_conformance::steps::{codes, grant, grant_eventually, name, patient, request, warnings};
}

mod lock_conformance_faults_names {
    use super::*;
    use lock_conformance::faults::{Call, Disturbance, Faulty, Mix};
}

mod lock_testkit_names {
    use super::*;
    use lock_testkit::{Authority, Cluster, Consul, ConsulServer, Disk, Etcd, EtcdMember, GoProgram, GoPrograms, MariaDb,
        PgBouncer, PooledPostgres, PostgresServer, Process, Proxy, RedisCluster, RedisSentinels, RedisServer,
        ReplicatedPostgres, ReplicatedRedis, Server, SlotMigration, WAIT_TIMEOUT, WallClock, ZooKeeper, ZooKeeperServer,
        free_port, new_folder, redlock_url, unique_prefix, until};
    fn f1<S: Cluster>() { _ = (S::endpoints, S::leader, S::kill, S::pause_one, S::resume_one, S::start_all); }
    fn f2<T>(a: impl FnOnce() -> T) { _ = Disk::hold::<T>(any(), a); }
    fn f3<S: Server>() { _ = (S::ports, S::pause, S::resume, S::crash, S::recover, S::restart, S::lose_majority,
        S::hold_replication, S::fail_over, S::set_clock); }
    fn f4<T>(a: impl FnMut() -> Option<T>) { _ = until::<T>(any(), a); }
    fn members() {
        _ = (Authority::new, Authority::sign, Authority::sign_expired, Authority::file);
        _ = (Consul::SHORTEST_TTL, Consul::start, Consul::start_steady, Consul::start_with, Consul::start_in_memory,
            Consul::start_with_tls, Consul::start_client, Consul::endpoints, Consul::proxy_endpoints, Consul::server,
            Consul::server_mut, Consul::start_all, Consul::kill_all, Consul::leader, Consul::leader_other_than,
            Consul::command);
        _ = (ConsulServer::proxy, ConsulServer::endpoint, ConsulServer::process, ConsulServer::kill, ConsulServer::stop,
            ConsulServer::start, ConsulServer::http);
        _ = (Disk::new, Disk::path, Disk::sync, Disk::lose_power, Disk::fill, Disk::make_room);
        _ = (Etcd::ELECTION_TIMEOUT, Etcd::DEFAULT_CLUSTER_TOKEN, Etcd::start, Etcd::start_with, Etcd::start_linked,
            Etcd::endpoints, Etcd::proxy_endpoints, Etcd::member, Etcd::member_mut, Etcd::start_all, Etcd::kill_all,
            Etcd::recreate, Etcd::restore, Etcd::back_up, Etcd::leader, Etcd::isolate, Etcd::rejoin, Etcd::is_healthy,
            Etcd::leader_other_than, Etcd::committed_proposals, Etcd::transactions, Etcd::etcdctl);
        _ = (EtcdMember::proxy, EtcdMember::process, EtcdMember::kill, EtcdMember::start);
        let GoProgram { process: _, .. } = any::<GoProgram>();
        _ = (GoProgram::says, GoProgram::is_silent, GoProgram::tell, GoProgram::finish);
        _ = (GoPrograms::new, GoPrograms::start);
        _ = (MariaDb::start, MariaDb::start_with_clock, MariaDb::set_clock, MariaDb::port, MariaDb::url, MariaDb::sql,
            MariaDb::try_sql, MariaDb::client, MariaDb::kill, MariaDb::restart, MariaDb::start_again, MariaDb::pause,
            MariaDb::resume, MariaDb::log);
        _ = (PgBouncer::start, PgBouncer::start_ignoring_options, PgBouncer::port, PgBouncer::url);
        _ = (PooledPostgres::start, PooledPostgres::url);
        _ = (PostgresServer::start, PostgresServer::start_with_clock, PostgresServer::give_to_server_user,
            PostgresServer::require_password, PostgresServer::set_clock, PostgresServer::standby_of,
            PostgresServer::port, PostgresServer::url, PostgresServer::psql, PostgresServer::try_psql,
            PostgresServer::psql_command, PostgresServer::kill, PostgresServer::restart, PostgresServer::start_again,
            PostgresServer::pause, PostgresServer::resume, PostgresServer::promote, PostgresServer::log);
        _ = (Process::start, Process::id, Process::child, Process::pause, Process::resume, Process::terminate,
            Process::kill, Process::try_wait, Process::wait, Process::signal);
        _ = (Proxy::to, Proxy::port, Proxy::forward, Proxy::hold, Proxy::retarget, Proxy::lose_replies, Proxy::cut,
            Proxy::block_process, Proxy::unblock_process, Proxy::drop_traffic, Proxy::delay);
        _ = (RedisCluster::start, RedisCluster::start_without_replicas, RedisCluster::url, RedisCluster::servers,
            RedisCluster::slot_of, RedisCluster::move_slot, RedisCluster::start_slot_migration);
        _ = (RedisSentinels::SERVICE, RedisSentinels::start, RedisSentinels::start_with, RedisSentinels::url,
            RedisSentinels::master_port, RedisSentinels::servers, RedisSentinels::server, RedisSentinels::fail_over);
        _ = (RedisServer::start, RedisServer::start_with_clock, RedisServer::set_clock, RedisServer::replica_of,
            RedisServer::wait_until_synced, RedisServer::port, RedisServer::folder, RedisServer::url, RedisServer::cli,
            RedisServer::kill, RedisServer::restart, RedisServer::start_again, RedisServer::pause, RedisServer::resume);
        _ = (ReplicatedPostgres::start, ReplicatedPostgres::url);
        _ = (ReplicatedRedis::start, ReplicatedRedis::url, ReplicatedRedis::swap);
        let SlotMigration { from: _, to: _, .. } = any::<SlotMigration>();
        _ = (SlotMigration::move_key, SlotMigration::finish);
        _ = (WallClock::new, WallClock::is_available, WallClock::set, WallClock::preload_into);
        _ = (ZooKeeper::TICK, ZooKeeper::start, ZooKeeper::start_linked, ZooKeeper::start_configured,
            ZooKeeper::start_with_clock, ZooKeeper::endpoints, ZooKeeper::proxy_endpoints, ZooKeeper::server,
            ZooKeeper::server_mut, ZooKeeper::start_all, ZooKeeper::kill_all, ZooKeeper::leader, ZooKeeper::is_healthy,
            ZooKeeper::isolate, ZooKeeper::rejoin, ZooKeeper::end_session);
        _ = (ZooKeeperServer::proxy, ZooKeeperServer::endpoint, ZooKeeperServer::process, ZooKeeperServer::kill,
            ZooKeeperServer::data, ZooKeeperServer::start);
    }
}
