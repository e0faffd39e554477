-- A role that can inspect locks with mode=advisory. Run this after the tables exist. A schema other than public also needs USAGE.
create role monitor login password 'PASSWORD';
grant select on leasehold_advisory, leasehold_advisory_meta to monitor;
grant pg_read_all_stats to monitor; -- only with a synchronous standby
