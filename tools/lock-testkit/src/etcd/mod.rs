//! etcd on private ports.

mod cluster;
mod grpc_proxy;
mod member;
mod operations;

pub use self::cluster::Etcd;
pub use self::grpc_proxy::EtcdGrpcProxy;
pub use self::member::EtcdMember;
