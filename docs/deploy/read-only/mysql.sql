-- A user who can inspect locks. Run this in the store's database, after the tables exist.
create user monitor identified by 'PASSWORD';
grant select on leasehold to monitor;
grant select on leasehold_shares to monitor;
grant select on leasehold_queue to monitor;
grant select on leasehold_fence to monitor;
grant select on leasehold_shares_fence to monitor;
grant select on leasehold_meta to monitor;
grant process on *.* to monitor; -- MySQL only, to detect replicas
