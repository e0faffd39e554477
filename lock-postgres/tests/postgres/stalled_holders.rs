//! A holder whose fenced transaction stays open, because its host has died or it is paused.

use std::process::Command;

use lock_core::{Claim, FencingToken, Holder, Sequencer, Share};
use lock_postgres::{FENCE_SQL, FenceCondition, enter_fence_in};
use lock_testkit::fixture::unique_name;
use lock_testkit::{equal, eventually};
use sqlx::{AssertSqlSafe, Connection as _, PgConnection, Postgres, Transaction};
use tracing::instrument::WithSubscriber as _;

use crate::fixture::grant_eventually;
use crate::scene::{Scene, assert_refused, claim, permit};

/// A way into a fence.
#[derive(Clone, Copy, Debug)]
enum Way {
    Function,
    /// `enter_fence` in Rust, with an installed function that sets no keepalives.
    RustWithOlderFunction,
    Admit(Share),
    Check,
    Demand,
    CheckShare,
    DemandShare,
}

impl Way {
    fn all() -> [Way; 9] {
        [
            Way::Function,
            Way::RustWithOlderFunction,
            Way::Admit(Share::Lock),
            Way::Admit(Share::Read),
            Way::Admit(permit(1)),
            Way::Check,
            Way::Demand,
            Way::CheckShare,
            Way::DemandShare,
        ]
    }

    async fn hold(self, scene: &Scene) -> Claim {
        let share = match self {
            Way::Admit(share) => share,
            Way::CheckShare | Way::DemandShare => Share::Read,
            Way::Function | Way::RustWithOlderFunction | Way::Check | Way::Demand => Share::Lock,
        };
        scene.hold(share).await
    }

    async fn enter(self, scene: &Scene, transaction: &mut Transaction<'_, Postgres>, holder: &Claim) {
        let number = holder.token().unwrap();
        let token = FencingToken::new(scene.store.realm(), number).of_share(holder.share());
        let sequencer = Sequencer::new(holder.name().clone(), token, holder.holder());
        let condition = FenceCondition::of_table(&scene.table.name).unwrap();
        let check = match self {
            Way::Function => {
                let call = sqlx::query(AssertSqlSafe(format!("select {}.enter_fence($1, $2)", schema(scene))));
                let call = call.bind(holder.name().as_str()).bind(sequencer.to_string());
                call.execute(&mut **transaction).await.unwrap();
                return;
            }
            Way::RustWithOlderFunction => {
                return enter_fence_in(&older_schema(scene), transaction, sequencer).await.unwrap();
            }
            Way::Admit(_) => return condition.admit(transaction, sequencer).await.unwrap(),
            Way::Check => condition.check(),
            Way::Demand => condition.demand(),
            Way::CheckShare => condition.check_share(),
            Way::DemandShare => condition.demand_share(),
        };
        let check = sqlx::query(AssertSqlSafe(check.to_owned())).bind(holder.name().as_str());
        let check = check.bind(i64::try_from(number).unwrap()).bind(holder.holder().to_string());
        check.fetch_one(&mut **transaction).await.unwrap();
    }
}

fn schema(scene: &Scene) -> &str {
    scene.table.name.split('.').next().unwrap()
}

fn older_schema(scene: &Scene) -> String {
    format!("{}_older", schema(scene))
}

async fn scene_with_fences() -> Scene {
    let scene = Scene::new().await;
    scene.sql(&format!("set local search_path = {}; {FENCE_SQL}", schema(&scene))).await;
    let older = older_schema(&scene);
    let lines: Vec<_> = FENCE_SQL.lines().filter(|line| !line.contains("tcp_keepalives")).collect();
    scene.sql(&format!("create schema {older}; set local search_path = {older}; {}", lines.join("\n"))).await;
    scene
}

/// The session's keepalives, and two limits that would also end the transaction of a live holder.
async fn settings(connection: &mut PgConnection) -> String {
    let query = "select concat_ws(' ', current_setting('tcp_keepalives_idle'), \
        current_setting('tcp_keepalives_interval'), current_setting('tcp_keepalives_count'), \
        current_setting('tcp_user_timeout'), current_setting('idle_in_transaction_session_timeout'))";
    sqlx::query_scalar(query).fetch_one(connection).await.unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_way_into_a_fence_sets_keepalives_for_its_transaction_only() {
    let scene = scene_with_fences().await;
    let mut connection = PgConnection::connect(&scene.table.server.url()).await.unwrap();
    let defaults = settings(&mut connection).await;
    for way in Way::all() {
        let holder = way.hold(&scene).await;
        let mut transaction = connection.begin().await.unwrap();
        way.enter(&scene, &mut transaction, &holder).await;
        assert_eq!(settings(&mut transaction).await, "10 5 4 0 0", "{way:?}");
        transaction.commit().await.unwrap();
        assert_eq!(settings(&mut connection).await, defaults, "{way:?}");
    }
}

const IN_NAMESPACE: &str = "LEASEHOLD_TEST_IN_NETWORK_NAMESPACE";

/// Runs itself again in a new network namespace, so that its packet filter affects nothing else.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "full tier"]
async fn dead_host_loses_its_transaction_and_an_idle_one_does_not() {
    if std::env::var_os(IN_NAMESPACE).is_some() {
        return cut_off_a_holder_of_each_way().await;
    }
    let test = "stalled_holders::dead_host_loses_its_transaction_and_an_idle_one_does_not";
    let mut command = Command::new("unshare");
    command.args(["--net", "sh", "-ec", r#"/usr/sbin/ip link set lo up; exec "$0" --exact --ignored "$1""#]);
    let output = command.arg(std::env::current_exe().unwrap()).arg(test).env(IN_NAMESPACE, "1").output().unwrap();
    let printed = String::from_utf8_lossy(&output.stdout);
    assert!(printed.contains("ok. 1 passed"), "{printed}{}", String::from_utf8_lossy(&output.stderr));
}

async fn cut_off_a_holder_of_each_way() {
    let scene = scene_with_fences().await;
    let url = scene.table.server.url();
    let mut idle_connection = PgConnection::connect(&url).await.unwrap();
    let mut idle = idle_connection.begin().await.unwrap();
    Way::Function.enter(&scene, &mut idle, &Way::Function.hold(&scene).await).await;

    let mut dead = Vec::new();
    for way in Way::all() {
        let holder = way.hold(&scene).await;
        let mut transaction = scene.pool.begin().await.unwrap();
        way.enter(&scene, &mut transaction, &holder).await;
        let port: i32 = sqlx::query_scalar("select inet_client_port()").fetch_one(&mut *transaction).await.unwrap();
        // The kernel sends no keepalives while it retransmits a reply.
        eventually("an acknowledged reply", async || has_acknowledged_all(port)).await;
        dead.push((way, holder, port, transaction));
    }
    scene.expire().await;
    for (way, holder, port, _) in &dead {
        if !matches!(way, Way::Function | Way::RustWithOlderFunction) && holder.share().is_exclusive() {
            assert_refused(&*scene.rival, &claim(holder.name(), holder.share())).await;
        }
        drop_packets_of(*port);
    }

    // Without keepalives, this would take two hours.
    let open = "select count(*) from pg_stat_activity where state = 'idle in transaction'";
    eventually("only the idle holder's transaction", async || equal(scene.table.server.psql(open), "1")).await;
    for (way, holder, ..) in &dead {
        let share = if holder.share() == Share::Read { Share::Lock } else { holder.share() };
        let successor = claim(holder.name(), share);
        successor.set_token(Some(grant_eventually(&*scene.rival, &successor).await.number()));
        if matches!(way, Way::Function | Way::RustWithOlderFunction) {
            let mut connection = PgConnection::connect(&url).await.unwrap();
            way.enter(&scene, &mut connection.begin().await.unwrap(), &successor).await;
        }
    }
    idle.commit().await.unwrap();
}

/// Returns true if the server's socket for the client at this port has an empty send queue.
fn has_acknowledged_all(port: i32) -> bool {
    let client = format!(":{port:04X}");
    std::fs::read_to_string("/proc/net/tcp").unwrap().lines().any(|line| {
        let columns: Vec<_> = line.split_whitespace().collect();
        columns[2].ends_with(&client) && columns[3] == "01" && columns[4].starts_with("00000000:")
    })
}

/// Drops the packets on arrival, so that neither side gets an error.
fn drop_packets_of(port: i32) {
    let rules = format!(
        "add table ip cut; add chain ip cut input {{ type filter hook input priority 0; }}; \
         add rule ip cut input tcp sport {port} drop; add rule ip cut input tcp dport {port} drop"
    );
    let output = Command::new("/usr/sbin/nft").arg(rules).output();
    assert!(output.as_ref().is_ok_and(|output| output.status.success()), "nft: {output:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn long_wait_for_an_earlier_holder_is_logged_once_while_it_lasts() {
    let scene = scene_with_fences().await;
    let job = unique_name("paused");
    let holder = |token: &str| Sequencer::new(job.clone(), token.parse().unwrap(), Holder::fresh());
    let mut paused = scene.pool.begin().await.unwrap();
    enter_fence_in(schema(&scene), &mut paused, holder("x.1.a")).await.unwrap();

    let file = tempfile::NamedTempFile::new().unwrap();
    let log = tracing_subscriber::fmt().with_max_level(tracing::Level::WARN).with_writer(file.reopen().unwrap());
    let warnings = || std::fs::read_to_string(file.path()).unwrap().matches("earlier holder").count();
    let mut next = scene.pool.begin().await.unwrap();
    let entering = enter_fence_in(schema(&scene), &mut next, holder("x.2.a")).with_subscriber(log.finish());
    let resuming = async {
        eventually("a warning", async || warnings() > 0).await;
        paused.commit().await.unwrap();
    };
    let (entered, ()) = tokio::join!(entering, resuming);
    entered.unwrap();
    assert_eq!(warnings(), 1);
    assert!(std::fs::read_to_string(file.path()).unwrap().contains(job.as_str()));
}
