import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.Paths;
import java.nio.file.StandardOpenOption;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CountDownLatch;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.leader.LeaderSelector;
import org.apache.curator.framework.recipes.leader.LeaderSelectorListenerAdapter;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.framework.recipes.locks.InterProcessReadWriteLock;
import org.apache.curator.framework.recipes.locks.InterProcessSemaphoreV2;
import org.apache.curator.framework.recipes.locks.Lease;
import org.apache.curator.retry.ExponentialBackoffRetry;

/**
 * Contends for locks with Curator's own classes, driven by one command per input line.
 *
 * <p>"acquire ID PATH", "release ID" and "cycles COUNT THREADS PATH FILE" use its mutex. "share ID PATH KIND" takes a
 * share instead: "read", "write", or a number of permits. "lead ID PATH" campaigns with this ID, and "leader
 * PATH" prints the leader. "load COUNT THREADS PATH FILE KIND..." takes shares of these kinds repeatedly, and writes "+
 * LIMIT" after each grant and "- LIMIT" before each release. It prints "held ID CZXID", "released ID", "leader ID",
 * "done".
 */
public class Contender {
    static final Map<String, CountDownLatch> releases = new ConcurrentHashMap<>();
    static CuratorFramework client;

    public static void main(String[] arguments) throws Exception {
        client = CuratorFrameworkFactory.newClient(arguments[0], 60000, 30000, new ExponentialBackoffRetry(100, 10));
        client.start();
        client.blockUntilConnected();
        say("ready");
        BufferedReader lines = new BufferedReader(new InputStreamReader(System.in));
        for (String line = lines.readLine(); line != null; line = lines.readLine()) {
            String[] words = line.split(" ");
            switch (words[0]) {
                case "acquire":
                    acquire(words[1], words[2]);
                    break;
                case "share":
                    share(words[1], words[2], words[3]);
                    break;
                case "lead":
                    lead(words[1], words[2]);
                    break;
                case "leader":
                    say("leader " + selector(words[1], null).getLeader().getId());
                    break;
                case "load":
                    String[] kinds = Arrays.copyOfRange(words, 5, words.length);
                    load(Integer.parseInt(words[1]), Integer.parseInt(words[2]), words[3], Paths.get(words[4]), kinds);
                    break;
                case "release":
                    releases.get(words[1]).countDown();
                    break;
                case "cycles":
                    cycles(Integer.parseInt(words[1]), Integer.parseInt(words[2]), words[3], Paths.get(words[4]));
                    break;
                default:
                    throw new IllegalArgumentException(line);
            }
        }
        System.exit(0);
    }

    static void acquire(String id, String path) {
        CountDownLatch release = new CountDownLatch(1);
        releases.put(id, release);
        start(() -> {
            InterProcessMutex mutex = new InterProcessMutex(client, path);
            mutex.acquire();
            say("held " + id + " " + czxid(mutex));
            release.await();
            mutex.release();
            say("released " + id);
        });
    }

    static void share(String id, String path, String kind) {
        CountDownLatch release = new CountDownLatch(1);
        releases.put(id, release);
        start(() -> {
            Work unlock = take(path, kind);
            say("held " + id + " 0");
            release.await();
            unlock.run();
            say("released " + id);
        });
    }

    /** Acquires a share of this kind, and returns the action that releases it. */
    static Work take(String path, String kind) throws Exception {
        if (kind.equals("read") || kind.equals("write")) {
            InterProcessReadWriteLock lock = new InterProcessReadWriteLock(client, path);
            InterProcessMutex share = kind.equals("read") ? lock.readLock() : lock.writeLock();
            share.acquire();
            return share::release;
        }
        InterProcessSemaphoreV2 semaphore = new InterProcessSemaphoreV2(client, path, Integer.parseInt(kind));
        Lease lease = semaphore.acquire();
        return () -> semaphore.returnLease(lease);
    }

    static void lead(String id, String path) {
        CountDownLatch release = new CountDownLatch(1);
        releases.put(id, release);
        LeaderSelector selector = selector(path, () -> {
            say("held " + id + " 0");
            release.await();
            say("released " + id);
        });
        selector.setId(id);
        selector.start();
    }

    static LeaderSelector selector(String path, Work work) {
        return new LeaderSelector(client, path, new LeaderSelectorListenerAdapter() {
            @Override
            public void takeLeadership(CuratorFramework client) throws Exception {
                work.run();
            }
        });
    }

    static void load(int count, int threads, String path, Path file, String[] kinds) throws Exception {
        List<Thread> all = new ArrayList<>();
        for (int i = 0; i < threads; i++) {
            int first = i;
            all.add(start(() -> {
                for (int cycle = 0; cycle < count; cycle++) {
                    String kind = kinds[(first + cycle) % kinds.length];
                    String limit = kind.equals("write") ? "1" : kind.equals("read") ? "4294967295" : kind;
                    Work unlock = take(path, kind);
                    append(file, "+ " + limit);
                    Thread.sleep(cycle % 4);
                    append(file, "- " + limit);
                    unlock.run();
                }
            }));
        }
        for (Thread thread : all) {
            thread.join();
        }
        say("done");
    }

    static void append(Path file, String line) throws Exception {
        byte[] bytes = (line + "\n").getBytes(StandardCharsets.UTF_8);
        Files.write(file, bytes, StandardOpenOption.CREATE, StandardOpenOption.APPEND);
    }

    static void cycles(int count, int threads, String path, Path file) throws Exception {
        List<Thread> all = new ArrayList<>();
        for (int i = 0; i < threads; i++) {
            all.add(start(() -> {
                for (int cycle = 0; cycle < count; cycle++) {
                    InterProcessMutex mutex = new InterProcessMutex(client, path);
                    mutex.acquire();
                    if (!file.toString().equals("-")) {
                        append(file, Long.toString(czxid(mutex)));
                    }
                    mutex.release();
                }
            }));
        }
        for (Thread thread : all) {
            thread.join();
        }
        say("done");
    }

    /** The ID of the transaction that created the first node in the queue. */
    static long czxid(InterProcessMutex mutex) throws Exception {
        String first = mutex.getParticipantNodes().iterator().next();
        return client.checkExists().forPath(first).getCzxid();
    }

    interface Work {
        void run() throws Exception;
    }

    static Thread start(Work work) {
        Thread thread = new Thread(() -> {
            try {
                work.run();
            } catch (Exception error) {
                say("failed " + error);
            }
        });
        thread.start();
        return thread;
    }

    static synchronized void say(String line) {
        System.out.println(line);
        System.out.flush();
    }
}
