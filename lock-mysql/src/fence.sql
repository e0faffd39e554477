-- A fence for data on this server, whichever store its locks are in. Install it with
-- `mariadb orders < fence.sql` or `mysql`, and give the programs what they need:
--     grant select, insert, update on orders.fence_marks to app;
--     grant execute on procedure orders.enter_fence to app;
-- To upgrade it, run this file again, which keeps the marks. MariaDB replaces the procedures in place. MySQL has
-- to drop them first: calls fail for that moment, and `grant execute on procedure` must be repeated.
--
-- A transaction that writes begins with the lock's name and its sequencer, or its token as text:
--     call enter_fence('invoice/42', 'x.42.sqlite:6f0c');
-- It fails with SQLSTATE LATE0 if a later holder was here, or the token is of another realm: roll back.
-- Nobody else enters for that name until the transaction ends. During a move between stores, pass the
-- sequencer, which has the token of each store. The sequencer of another lock fails with SQLSTATE 22023.
--
-- An implicit commit also ends the transaction, and with it the protection: use `delete from`, not `truncate`,
-- and no DDL or `lock tables`. In autocommit mode, the call only checks and records the token.
--
-- To switch all names with a prefix to another realm, call this outside a transaction:
--     call adopt_fence_realm('mysql:7a1b', 'invoice/');
create table if not exists fence_marks (
    name varbinary(512) not null primary key,
    -- The realm. Once the name has met a second one, this has all its marks, and the numbers below are 0:
    --     v2:x.0.upgrade=needed current=NEW last=OLD+NEW OLD/EXCLUSIVE/HIGHEST NEW/EXCLUSIVE/HIGHEST
    -- An enter_fence that knows only the plain form takes that for another realm, and refuses every token.
    realm varbinary(1024) not null,
    -- The highest number of a holder that was alone, and the highest of all.
    exclusive bigint unsigned not null,
    highest bigint unsigned not null
) engine = innodb;

-- Only MySQL runs a comment with this version, and only MariaDB one that starts with M.
/*!80000 drop procedure if exists adopt_fence_realm */;
/*!80000 drop procedure if exists enter_fence */;

delimiter //
-- The rule and the stored form are described in docs/internals/fences.md.
create /*M! or replace */ procedure enter_fence(
    lock_name varchar(512) character set utf8mb4,
    token varchar(4096) character set ascii collate ascii_bin
)
    modifies sql data
    sql security invoker
begin
    declare header varbinary(32) default 'v2:x.0.upgrade=needed';
    -- Names are compared byte for byte.
    declare lock_id varbinary(2048) default lock_name;
    -- One token, or OLD+NEW.
    declare tokens varchar(4096) character set ascii collate ascii_bin default token;
    declare first_token, second_token, this_token, first_realm, second_realm, this_realm varbinary(4096);
    declare sequencer_name varbinary(4096);
    declare escape_at int;
    -- Lists of realms, joined by +.
    declare realms, current_realms, last_realms varbinary(4096);
    -- One REALM/EXCLUSIVE/HIGHEST for each realm, with a space on both sides.
    declare marks varbinary(8192);
    declare initial_realm, stored_realm, raised_realm, mark, raised_mark varbinary(8192);
    declare this_number, stored_exclusive, stored_highest, seen_exclusive, seen_highest bigint unsigned;
    declare is_shared, is_first_current, is_second_current, is_comparable_with_last, is_multi_primary boolean;
    declare is_raised, is_recorded boolean;

    -- Without a strict sql_mode, the server would store another name.
    if lock_id is null or length(lock_id) > 512 then
        signal sqlstate '22023' set message_text = 'invalid lock name: pass a name of at most 512 bytes';
    end if;

    -- A sequencer is ls1.TOKENS.NAME.HOLDER.
    if token regexp '^ls1[.].+[.][^.]+[.][^.]+$' then
        set tokens = substring(token, 5, length(token) - length(substring_index(token, '.', -2)) - 5);
        set sequencer_name = substring_index(substring_index(token, '.', -2), '.', 1);
    end if;
    set is_shared = left(tokens, 1) = 's';
    set first_token = substring_index(tokens, '+', 1);
    set second_token = if(locate('+', tokens) > 0, substring_index(tokens, '+', -1), null);
    set first_realm = substring(first_token, locate('.', first_token, 3) + 1);
    set second_realm = substring(second_token, locate('.', second_token, 3) + 1);
    if tokens is null or tokens not regexp '^[xs][.][0-9]{1,20}[.][^ +]+([+][xs][.][0-9]{1,20}[.][^ +]+)?$'
        or left(second_token, 1) <> left(first_token, 1) or second_realm = first_realm or length(tokens) > 1024
        or tokens regexp '[[:space:]]'
    then
        signal sqlstate '22023' set message_text = 'this is no fencing token: it is one word, such as x.42.sqlite:6f0c';
    end if;
    if sequencer_name is not null then
        set escape_at = locate('%', sequencer_name);
        while escape_at > 0 do
            set sequencer_name = insert(sequencer_name, escape_at, 3, unhex(substring(sequencer_name, escape_at + 1, 2)));
            set escape_at = locate('%', sequencer_name, escape_at + 1);
        end while;
        if not (sequencer_name <=> lock_id) then
            -- A connection with the wrong character set alters a name that is not ASCII.
            if length(lock_id) > char_length(lock_name) then
                signal sqlstate '22023' set message_text =
                    'this sequencer is for another lock, or the character set is wrong; pass that of the named lock, and connect with utf8mb4';
            end if;
            signal sqlstate '22023' set message_text =
                'this sequencer is for another lock; pass that of the named lock, or only the token if this is intended';
        end if;
    end if;
    set realms = concat_ws('+', first_realm, second_realm);

    -- In autocommit mode, each statement releases the row lock. So the update requires the marks that were read,
    -- and the check is repeated if they have changed. Inside a transaction, the first round succeeds.
    repeat
        -- A new name admits both realms of a move, until a lease has only one.
        set initial_realm = if(second_realm is null, first_realm,
            concat(header, ' current=', realms, ' last=', realms, ' ', first_realm, '/0/0 ', second_realm, '/0/0'));
        -- Locks the row, which a plain reading would not.
        insert into fence_marks values (lock_id, initial_realm, 0, 0) on duplicate key update highest = highest;
        select realm, exclusive, highest into stored_realm, stored_exclusive, stored_highest
            from fence_marks where name = lock_id for update;
        if substring_index(stored_realm, ' ', 1) = header then
            set current_realms = substring_index(substring_index(stored_realm, ' ', 2), '=', -1);
            set last_realms = substring_index(substring_index(stored_realm, ' ', 3), '=', -1);
            set marks = concat(substring(stored_realm, length(substring_index(stored_realm, ' ', 3)) + 1), ' ');
        else
            set current_realms = stored_realm;
            set last_realms = stored_realm;
            set marks = concat(' ', stored_realm, '/', stored_exclusive, '/', stored_highest, ' ');
        end if;

        set is_first_current = locate(concat('+', first_realm, '+'), concat('+', current_realms, '+')) > 0;
        set is_second_current = (locate(concat('+', second_realm, '+'), concat('+', current_realms, '+')) > 0) is true;
        if not is_first_current and not is_second_current then
            if sequencer_name is not null then
                signal sqlstate 'LATE0' set message_text =
                    'the fence refuses this token: it is of another realm; if the store was replaced or restored, call adopt_fence_realm';
            end if;
            signal sqlstate 'LATE0' set message_text =
                'the fence refuses this token: it is of another realm; in a move, pass the sequencer; otherwise call adopt_fence_realm';
        elseif not is_second_current then
            set current_realms = first_realm;
        elseif not is_first_current then
            set current_realms = second_realm;
        end if;
        set is_comparable_with_last = (locate(concat('+', first_realm, '+'), concat('+', last_realms, '+')) > 0
            or locate(concat('+', second_realm, '+'), concat('+', last_realms, '+')) > 0) is true;

        set is_raised = false;
        set this_token = first_token;
        set this_realm = first_realm;
        while this_token is not null do
            set this_number = substring_index(substring(this_token, 3), '.', 1);
            if locate(concat(' ', this_realm, '/'), marks) = 0 then
                set mark = concat(this_realm, '/0/0');
                set marks = concat(marks, mark, ' ');
                set seen_exclusive = 0;
                set seen_highest = 0;
                set is_raised = true;
            else
                set mark = substring_index(substring(marks, locate(concat(' ', this_realm, '/'), marks) + 1), ' ', 1);
                set seen_exclusive = substring_index(substring_index(mark, '/', -2), '/', 1);
                set seen_highest = substring_index(mark, '/', -1);
                if this_number < if(is_shared, seen_exclusive, seen_highest)
                    -- This holder was here before, and one from another realm has replaced it.
                    or (this_number = seen_highest and not is_shared and not is_comparable_with_last)
                then
                    signal sqlstate 'LATE0'
                        set message_text = 'the fence refuses this token: a later holder was here; acquire the lock again';
                end if;
            end if;
            set seen_exclusive = if(is_shared, seen_exclusive, this_number);
            set seen_highest = greatest(seen_highest, this_number);
            set raised_mark = concat(this_realm, '/', seen_exclusive, '/', seen_highest);
            set is_raised = is_raised or raised_mark <> mark;
            set marks = replace(marks, concat(' ', mark, ' '), concat(' ', raised_mark, ' '));
            set this_token = if(this_token = first_token, second_token, null);
            set this_realm = second_realm;
        end while;

        if stored_realm = realms then
            -- The name has only ever had this realm.
            set raised_realm = stored_realm;
        else
            set raised_realm = concat(header, ' current=', current_realms, ' last=', if(is_raised, realms, last_realms),
                left(marks, length(marks) - 1));
            -- Without a strict sql_mode, the server would cut marks off.
            if length(raised_realm) > 1024 then
                signal sqlstate '22001' set message_text = 'this name has marks of too many realms; reset its row in fence_marks';
            end if;
            set seen_exclusive = 0;
            set seen_highest = 0;
        end if;

        set is_recorded = (raised_realm, seen_exclusive, seen_highest) = (stored_realm, stored_exclusive, stored_highest);
        if is_recorded is not true then
            update fence_marks set realm = raised_realm, exclusive = seen_exclusive, highest = seen_highest
                where name = lock_id and realm = stored_realm and exclusive = stored_exclusive and highest = stored_highest;
            set is_recorded = row_count() > 0;
        end if;
    until is_recorded end repeat;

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

create /*M! or replace */ procedure adopt_fence_realm(
    new_realm varchar(1024) character set ascii collate ascii_bin,
    name_prefix varchar(512) character set utf8mb4
)
    modifies sql data
    sql security invoker
begin
    declare header varbinary(32) default 'v2:x.0.upgrade=needed';
    declare prefix varbinary(2048) default name_prefix;
    declare lock_id varbinary(512);
    declare stored_realm, adopted varbinary(8192);
    declare seen_exclusive, seen_highest bigint unsigned;
    if new_realm is null or new_realm not regexp '^[A-Za-z0-9_:%-]+$' or prefix is null then
        signal sqlstate '22023'
            set message_text = 'cannot adopt this realm: pass the output of "leasehold realm", and an empty prefix for all names';
    end if;
    select min(name) into lock_id from fence_marks where name >= prefix;
    while left(lock_id, length(prefix)) = prefix do
        -- Holding several rows would stall their writers behind one slow transaction, or deadlock with it.
        start transaction;
        set stored_realm = null;
        select realm, exclusive, highest into stored_realm, seen_exclusive, seen_highest
            from fence_marks where name = lock_id for update;
        -- The counters of a cluster have no realm.
        if stored_realm <> '' and stored_realm <> new_realm then
            if substring_index(stored_realm, ' ', 1) = header then
                set adopted = concat(header, ' current=', new_realm, substring(stored_realm, locate(' last=', stored_realm)));
            else
                set adopted = concat(header, ' current=', new_realm, ' last=', stored_realm,
                    ' ', stored_realm, '/', seen_exclusive, '/', seen_highest);
            end if;
            if length(adopted) > 1024 then
                rollback;
                signal sqlstate '22001' set message_text = 'a name has marks of too many realms; reset its row in fence_marks';
            end if;
            update fence_marks set realm = adopted, exclusive = 0, highest = 0 where name = lock_id;
        end if;
        commit;
        select min(name) into lock_id from fence_marks where name > lock_id;
    end while;
end //
delimiter ;
