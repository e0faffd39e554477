//! Frozen: the methods that `a565b06` added to those of `8b2feb1`, and the modules that re-export a client crate.
//!
//! Nothing here runs. It stops compiling when a name is removed or renamed.

#![allow(unused, clippy::all, reason = "this code only has to compile")]

use std::sync::Arc;

use leasehold::store::kit::SessionBackend;

async fn idle_sessions<B: SessionBackend>(backend: &B, handle: Arc<B::Handle>) {
    let _: bool = backend.needs_session(&handle);
    let () = backend.close_idle(handle).await;
}

mod etcd {
    use leasehold::etcd::{EtcdConfig, EtcdDriver, EtcdStore, FenceCondition, Proof, Tls, etcd_client::Client};
}

mod http {
    use leasehold::http::{FenceLayer, FenceService, SEQUENCER, http::Request, name_from_path, set_sequencer};
}

#[cfg(feature = "kubernetes")]
mod kubernetes {
    use leasehold::kubernetes::{
        FINDING_CODES, KubernetesConfig, KubernetesDriver, KubernetesStore, LeaseVersion, Leases, connect, connect_with,
        http::Request,
    };
}

mod mysql {
    use leasehold::mysql::{
        AdvisoryStore, FENCE_SQL, FailOver, FenceCondition, Mode, MySqlConfig, MySqlDriver, MySqlStore, Table, TlsMode,
        init, sqlx::MySqlPool,
    };
}

mod object_store {
    use leasehold::object_store::{FencedObjects, object_store::ObjectStore};
}

mod postgres {
    use leasehold::postgres::{
        AdvisoryStore, FENCE_SQL, FailOver, FenceCondition, FenceSql, Finding, KeyForm, Mode, PostgresConfig,
        PostgresDriver, PostgresStore, Table, Tls, TlsMode, init, sqlx::PgPool,
    };
}

mod redis {
    use leasehold::redis::{
        ADOPT_FENCE_SCRIPT, FENCE_SCRIPT, FailOver, Finding, OwnConnection, Place, RedisConfig, RedisDriver, RedisStore,
        Tls, Topology, redis::Client,
    };
}
