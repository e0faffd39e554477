import java.util.ArrayList;
import java.util.List;
import java.util.Queue;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicReference;
import java.util.stream.IntStream;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.recipes.leader.LeaderLatch;
import org.apache.curator.framework.recipes.locks.InterProcessLock;
import org.apache.curator.framework.recipes.locks.InterProcessMultiLock;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.framework.recipes.locks.InterProcessReadWriteLock;
import org.apache.curator.framework.recipes.locks.InterProcessSemaphoreV2;
import org.redisson.api.RLock;
import org.redisson.api.RPermitExpirableSemaphore;
import org.redisson.api.RedissonClient;

/** The commands that use a feature of Redisson or Curator; see benches/stores/worker.rs. */
class Features {
    /** Acquires, and returns the release, which must run in the same thread. */
    interface Acquire {
        Release run() throws Exception;
    }

    interface Release {
        void run() throws Exception;
    }

    interface Library {
        Acquire call(String feature, int size, String name);
    }

    /** The acquires, or the releases, of simultaneous calls. */
    static class Phase {
        final CountDownLatch started = new CountDownLatch(1);
        final CountDownLatch unfinished;
        final Queue<Exception> failures = new ConcurrentLinkedQueue<>();
        final int calls;

        Phase(int calls) {
            this.calls = calls;
            unfinished = new CountDownLatch(calls);
        }

        void join(Release step) {
            try {
                started.await();
                step.run();
            } catch (Exception error) {
                failures.add(error);
            }
            unfinished.countDown();
        }

        String run(String limit) throws Exception {
            long start = System.nanoTime();
            started.countDown();
            unfinished.await(millis(limit), TimeUnit.MILLISECONDS);
            if (calls > 0 && failures.size() == calls) {
                throw failures.peek();
            }
            return "done " + Peers.seconds(start) + " " + failures.size() + " " + unfinished.getCount();
        }
    }

    final Library library;
    Phase releases = new Phase(0);

    Features(Library library) {
        this.library = library;
    }

    static Library redisson(RedissonClient client, int ttlMillis) {
        return (feature, size, name) -> switch (feature) {
            case "lock" -> of(client.getLock(name));
            case "read" -> of(client.getReadWriteLock(name).readLock());
            case "write" -> of(client.getReadWriteLock(name).writeLock());
            case "all" -> of(client.getMultiLock(set(name, size).stream().map(client::getLock).toArray(RLock[]::new)));
            // Like leasehold's permits, and unlike those of RSemaphore, these expire if their holder dies.
            case "semaphore", "known-semaphore" -> () -> {
                RPermitExpirableSemaphore semaphore = client.getPermitExpirableSemaphore(name);
                if (feature.equals("semaphore")) {
                    semaphore.trySetPermits(size);
                }
                String permit = semaphore.acquire(ttlMillis, TimeUnit.MILLISECONDS);
                return () -> semaphore.release(permit);
            };
            default -> throw new IllegalArgumentException("there is no feature " + feature);
        };
    }

    static Library curator(CuratorFramework client) {
        return (feature, size, name) -> switch (feature) {
            case "lock" -> of(new InterProcessMutex(client, "/" + name));
            case "read" -> of(new InterProcessReadWriteLock(client, "/" + name).readLock());
            case "write" -> of(new InterProcessReadWriteLock(client, "/" + name).writeLock());
            case "all" -> of(new InterProcessMultiLock(client, set("/" + name, size)));
            case "semaphore", "known-semaphore" -> () -> new InterProcessSemaphoreV2(client, "/" + name, size).acquire()::close;
            case "election" -> () -> {
                LeaderLatch latch = new LeaderLatch(client, "/" + name, "leader");
                latch.start();
                latch.await();
                return latch::close;
            };
            default -> throw new IllegalArgumentException("there is no feature " + feature);
        };
    }

    static Acquire of(RLock lock) {
        return () -> {
            lock.lock();
            return lock::unlock;
        };
    }

    static Acquire of(InterProcessLock lock) {
        return () -> {
            lock.acquire();
            return lock::release;
        };
    }

    static List<String> set(String name, int size) {
        return IntStream.range(0, size).mapToObj(number -> name + "-" + number).toList();
    }

    static long millis(String seconds) {
        return Math.round(Double.parseDouble(seconds) * 1e3);
    }

    /** The calls that the fields FEATURE SIZE PREFIX CALLS NAMES of a command describe. */
    List<Acquire> calls(String[] words) {
        int size = Integer.parseInt(words[2]);
        int names = Integer.parseInt(words[5]);
        List<Acquire> calls = new ArrayList<>();
        for (int call = 0; call < Integer.parseInt(words[4]); call++) {
            calls.add(library.call(words[1], size, words[3] + "-" + call % names));
        }
        return calls;
    }

    /** The threads start before the clock does. */
    String take(String[] words) throws Exception {
        List<Acquire> calls = calls(words);
        Phase acquires = new Phase(calls.size());
        Phase ownReleases = new Phase(calls.size());
        releases = ownReleases;
        for (Acquire call : calls) {
            Peers.threads.execute(() -> {
                AtomicReference<Release> release = new AtomicReference<>(() -> {});
                acquires.join(() -> release.set(call.run()));
                ownReleases.join(release.get());
            });
        }
        return acquires.run(words[6]);
    }

    String give(String[] words) throws Exception {
        return releases.run(words[1]);
    }

    String busy(String[] words) throws Exception {
        long workMillis = millis(words[8]);
        AtomicInteger grants = new AtomicInteger();
        AtomicInteger failures = new AtomicInteger();
        for (Acquire call : calls(words)) {
            Peers.threads.submit(() -> {
                while (true) {
                    try {
                        Release release = call.run();
                        grants.incrementAndGet();
                        Thread.sleep(workMillis);
                        release.run();
                    } catch (Exception error) {
                        failures.incrementAndGet();
                        Thread.sleep(workMillis);
                    }
                }
            });
        }
        Thread.sleep(millis(words[6]));
        grants.set(0);
        Thread.sleep(millis(words[7]));
        return "counted " + grants + " " + failures;
    }
}
