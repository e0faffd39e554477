import java.io.PrintStream;
import java.net.URI;
import java.time.Duration;
import java.time.Instant;
import java.util.Optional;
import java.util.Scanner;
import java.util.concurrent.TimeUnit;
import net.javacrumbs.shedlock.core.LockConfiguration;
import net.javacrumbs.shedlock.core.LockProvider;
import net.javacrumbs.shedlock.provider.jdbc.JdbcLockProvider;
import net.javacrumbs.shedlock.provider.redis.jedis4.JedisLockProvider;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.locks.InterProcessLock;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.framework.recipes.locks.InterProcessReadWriteLock;
import org.apache.curator.framework.recipes.locks.InterProcessSemaphoreMutex;
import org.apache.curator.retry.RetryOneTime;
import org.postgresql.ds.PGSimpleDataSource;
import org.redisson.Redisson;
import org.redisson.api.RLock;
import org.redisson.config.Config;
import redis.clients.jedis.JedisPool;

/** Takes a lock with Curator, Redisson or ShedLock; see tests/clients/README.md. Usage: Client KIND ADDRESS NAME */
public class Client {
    interface Lock {
        /** Returns the action that releases the lock, or nothing if the lock is held. */
        Optional<AutoCloseable> tryLock() throws Exception;
    }

    public static void main(String[] arguments) throws Exception {
        // The libraries' logs must not mix with the answers.
        PrintStream answers = System.out;
        System.setOut(System.err);
        Lock lock = create(arguments[0], arguments[1], arguments[2]);
        Optional<AutoCloseable> held = Optional.empty();
        Scanner lines = new Scanner(System.in);
        while (lines.hasNextLine()) {
            try {
                if (lines.nextLine().equals("try")) {
                    held = lock.tryLock();
                    answers.println(held.isPresent());
                } else {
                    held.orElseThrow().close();
                    answers.println(true);
                }
            } catch (Exception error) {
                answers.println(error.toString().replace('\n', ' '));
            }
        }
        System.exit(0);
    }

    static Lock create(String kind, String address, String name) throws Exception {
        return switch (kind) {
            case "curator-mutex" -> curator(new InterProcessMutex(zooKeeper(address), name));
            case "curator-read" -> curator(new InterProcessReadWriteLock(zooKeeper(address), name).readLock());
            case "curator-write" -> curator(new InterProcessReadWriteLock(zooKeeper(address), name).writeLock());
            case "curator-semaphore" -> curator(new InterProcessSemaphoreMutex(zooKeeper(address), name));
            case "redisson" -> redisson(address, name);
            case "shedlock-redis" -> shedLock(new JedisLockProvider(new JedisPool(URI.create("redis://" + address))), name);
            case "shedlock-jdbc" -> shedLock(new JdbcLockProvider(postgres(address)), name);
            default -> throw new IllegalArgumentException(kind);
        };
    }

    static CuratorFramework zooKeeper(String address) throws InterruptedException {
        CuratorFramework client = CuratorFrameworkFactory.newClient(address, new RetryOneTime(100));
        client.start();
        client.blockUntilConnected();
        return client;
    }

    static PGSimpleDataSource postgres(String address) {
        PGSimpleDataSource source = new PGSimpleDataSource();
        source.setUrl("jdbc:postgresql://" + address + "/postgres?user=postgres");
        return source;
    }

    static Lock curator(InterProcessLock lock) {
        return () -> lock.acquire(200, TimeUnit.MILLISECONDS) ? Optional.of(lock::release) : Optional.empty();
    }

    static Lock redisson(String address, String name) {
        Config config = new Config();
        config.useSingleServer().setAddress("redis://" + address).setTimeout(30_000);
        RLock lock = Redisson.create(config).getLock(name);
        return () -> lock.tryLock() ? Optional.of(lock::unlock) : Optional.empty();
    }

    static Lock shedLock(LockProvider provider, String name) {
        return () -> {
            var configuration = new LockConfiguration(Instant.now(), name, Duration.ofMinutes(10), Duration.ZERO);
            return provider.lock(configuration).map(lock -> lock::unlock);
        };
    }
}
