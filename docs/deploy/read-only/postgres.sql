-- A role that can inspect locks. Run this after the tables exist. A schema other than public also needs USAGE.
create role monitor login password 'PASSWORD';
grant select on leasehold, leasehold_shares, leasehold_queue, leasehold_meta to monitor;
grant pg_read_all_stats to monitor; -- only with a synchronous standby
