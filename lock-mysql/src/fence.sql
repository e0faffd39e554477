-- A fence for data on this server, whichever store its locks are in. Install it once, with
-- `mariadb orders < fence.sql` or `mysql`, and give the programs what they need:
--     grant select, insert, update on orders.fence_marks to app;
--     grant execute on procedure orders.enter_fence to app;
--
-- Then a transaction that writes begins with the lock's name and its token as text:
--     call enter_fence('invoice/42', 'x.42.sqlite:6f0c');
-- It fails with SQLSTATE LATE0 if a later holder was here, or the token is of another realm: roll back.
-- Nobody else enters for that name until the transaction ends.
create table if not exists fence_marks (
    name varbinary(512) not null primary key,
    realm varbinary(1024) not null,
    -- The highest number of a holder that was alone, and the highest of all.
    exclusive bigint unsigned not null,
    highest bigint unsigned not null
) engine = innodb;

drop procedure if exists enter_fence;

delimiter //
create procedure enter_fence(
    lock_name varchar(512) character set utf8mb4,
    token varchar(1100) character set ascii collate ascii_bin
)
    modifies sql data
    sql security invoker
begin
    -- Names are compared byte for byte.
    declare lock_id varbinary(2048) default lock_name;
    declare is_shared boolean default left(token, 1) = 's';
    declare token_realm, seen_realm varbinary(1024);
    declare token_number, refused_below bigint unsigned;
    declare is_multi_primary boolean;
    if token is null or token not regexp '^[xs][.][0-9]{1,20}[.][^ ]+$' then
        signal sqlstate '22023' set message_text = 'this is no fencing token: it is one word, such as x.42.sqlite:6f0c';
    end if;
    set token_number = substring_index(substring(token, 3), '.', 1);
    set token_realm = substring(token, locate('.', token, 3) + 1);
    -- Locks the row, which a plain reading would not.
    insert into fence_marks values (lock_id, token_realm, 0, 0) on duplicate key update highest = highest;
    select realm, if(is_shared, exclusive, highest) into seen_realm, refused_below
        from fence_marks where name = lock_id for update;
    if seen_realm <> token_realm or token_number < refused_below then
        signal sqlstate 'LATE0' set message_text = 'the fence refuses this token: a later holder was here, or another realm';
    end if;
    update fence_marks set exclusive = if(is_shared, exclusive, token_number), highest = greatest(highest, token_number)
        where name = lock_id;
    if version() like '%MariaDB%' then
        -- Only MariaDB runs this comment. MySQL would reject the table even in this branch.
        set is_multi_primary = true /*M! and exists (select 1 from information_schema.global_variables
            where variable_name = 'wsrep_on' and variable_value = 'ON') */;
    else
        select count(*) > 0 into is_multi_primary from performance_schema.global_variables
            where (variable_name, variable_value) in (('wsrep_on', 'ON'), ('group_replication_single_primary_mode', 'OFF'));
    end if;
    -- A cluster detects conflicts between changes only, and a repeated token changes no mark. So every entry
    -- changes a counter, and of two concurrent transactions on different members one fails to commit.
    if is_multi_primary then
        insert into fence_marks values (concat(x'00', sha2(lock_id, 256)), '', 0, 0)
            on duplicate key update highest = highest + 1;
    end if;
end //
delimiter ;
