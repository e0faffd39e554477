import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.time.Instant;
import java.time.temporal.ChronoUnit;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.atomic.AtomicIntegerArray;
import java.util.concurrent.atomic.AtomicLong;
import java.util.function.Function;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.retry.ExponentialBackoffRetry;
import org.redisson.Redisson;
import org.redisson.api.RLock;
import org.redisson.api.RedissonClient;
import org.redisson.config.Config;

/** The worker for Redisson and Curator; see benches/stores/worker.rs. */
public class Peers {
    /** One lock of a peer, which belongs to the thread that has it. */
    interface Lock {
        void acquire() throws Exception;

        void release() throws Exception;
    }

    static String peer;
    static int ttl;
    static Function<String, Lock> locks;
    /** They use the first client, like `locks`. */
    static Features features;
    /** The clients that stand in for processes, by address. Closing them would take seconds, so they are reused. */
    static final Map<String, List<Function<String, Lock>>> members = new HashMap<>();
    static List<Function<String, Lock>> fleet = List.of();
    static final ExecutorService threads = Executors.newCachedThreadPool();

    public static void main(String[] arguments) throws Exception {
        peer = arguments[0];
        ttl = Integer.parseInt(arguments[2]) * 1000;
        locks = connect(arguments[1], false);
        System.out.println("ready " + versionOf(peer.equals("curator") ? InterProcessMutex.class : Redisson.class));
        BufferedReader lines = new BufferedReader(new InputStreamReader(System.in));
        for (String line = lines.readLine(); line != null; line = lines.readLine()) {
            String answer;
            try {
                answer = obey(line.split(" "));
            } catch (Exception error) {
                answer = "failed " + String.valueOf(error).replace('\n', ' ');
            }
            System.out.println(answer);
        }
        System.exit(0);
    }

    /** The version in the name of the jar that a class is from. */
    static String versionOf(Class<?> type) {
        String jar = type.getProtectionDomain().getCodeSource().getLocation().getPath();
        return jar.replaceAll(".*-([0-9][^/]*)\\.jar", "$1");
    }

    static Function<String, Lock> connect(String address, boolean isMember) throws Exception {
        return peer.equals("curator") ? curator(address) : redisson(address, isMember);
    }

    static Function<String, Lock> redisson(String address, boolean isMember) {
        Config config = new Config();
        config.setLockWatchdogTimeout(ttl);
        config.useSingleServer().setAddress("redis://" + address);
        if (isMember) {
            // A member has one caller. By default, 64 of them would open 1,500 connections and 2,000 threads.
            config.setNettyThreads(2).useSingleServer().setConnectionMinimumIdleSize(1);
        }
        RedissonClient client = Redisson.create(config);
        if (features == null) {
            features = new Features(Features.redisson(client, ttl));
        }
        return name -> {
            RLock lock = peer.equals("redisson-fair") ? client.getFairLock(name) : client.getLock(name);
            return new Lock() {
                public void acquire() {
                    lock.lock();
                }

                public void release() {
                    lock.unlock();
                }
            };
        };
    }

    static Function<String, Lock> curator(String address) throws Exception {
        CuratorFramework client =
            CuratorFrameworkFactory.newClient(address, ttl, 30000, new ExponentialBackoffRetry(100, 10));
        client.start();
        client.blockUntilConnected();
        if (features == null) {
            features = new Features(Features.curator(client));
        }
        return name -> {
            InterProcessMutex mutex = new InterProcessMutex(client, "/" + name);
            return new Lock() {
                public void acquire() throws Exception {
                    mutex.acquire();
                }

                public void release() throws Exception {
                    mutex.release();
                }
            };
        };
    }

    static String obey(String[] words) throws Exception {
        long start = System.nanoTime();
        switch (words[0]) {
            case "cycle":
                int tasks = Integer.parseInt(words[1]);
                return cycle(start, tasks, Integer.parseInt(words[2]), Double.parseDouble(words[3]), words[4]);
            case "connect":
                int count = Integer.parseInt(words[1]);
                List<Function<String, Lock>> connected = members.computeIfAbsent(words[2], address -> new ArrayList<>());
                while (connected.size() < count) {
                    connected.add(connect(words[2], true));
                }
                fleet = List.copyOf(connected.subList(0, count));
                return "connected";
            case "contend":
                long until = start + (long) (Double.parseDouble(words[1]) * 1e9);
                long workMillis = Math.round(Double.parseDouble(words[2]) * 1e3);
                List<Callable<String>> loops = new ArrayList<>();
                fleet.forEach(member -> loops.add(() -> contend(member.apply(words[3]), until, workMillis)));
                List<String> answers = new ArrayList<>();
                for (Future<String> answer : threads.invokeAll(loops)) {
                    answers.add(answer.get());
                }
                return String.join("\n", answers);
            case "take":
                return features.take(words);
            case "give":
                return features.give(words);
            case "busy":
                return features.busy(words);
            default:
                throw new IllegalArgumentException("unknown command " + words[0]);
        }
    }

    static String contend(Lock lock, long until, long workMillis) throws Exception {
        StringBuilder answer = new StringBuilder("contended");
        while (System.nanoTime() < until) {
            long asked = epochMicros();
            lock.acquire();
            long granted = epochMicros();
            if (workMillis > 0 && System.nanoTime() < until) {
                Thread.sleep(workMillis);
            }
            lock.release();
            answer.append(' ').append(asked).append("e-6 ").append(granted).append("e-6");
        }
        return answer.toString();
    }

    static long epochMicros() {
        return ChronoUnit.MICROS.between(Instant.EPOCH, Instant.now());
    }

    static double seconds(long start) {
        return (System.nanoTime() - start) / 1e9;
    }

    static String cycle(long start, int tasks, int names, double duration, String prefix) throws Exception {
        long until = start + (long) (duration * 1e9);
        AtomicIntegerArray holders = new AtomicIntegerArray(names);
        AtomicLong changes = new AtomicLong();
        List<Callable<long[]>> works = new ArrayList<>();
        for (int number = 0; number < tasks; number++) {
            int task = number;
            works.add(() -> {
                Lock lock = locks.apply(prefix + "-" + task % names);
                long[] waits = new long[16];
                int count = 0;
                while (System.nanoTime() < until) {
                    long asked = System.nanoTime();
                    lock.acquire();
                    waits = count < waits.length ? waits : Arrays.copyOf(waits, count * 2);
                    waits[count++] = System.nanoTime() - asked;
                    if (holders.getAndSet(task % names, task + 1) != task + 1) {
                        changes.incrementAndGet();
                    }
                    lock.release();
                }
                return Arrays.copyOf(waits, count);
            });
        }
        List<Future<long[]>> ended = threads.invokeAll(works);
        double took = seconds(start);
        StringBuilder waits = new StringBuilder();
        for (Future<long[]> own : ended) {
            for (long wait : own.get()) {
                waits.append(' ').append(wait);
            }
        }
        return "cycled " + took + " " + changes + waits;
    }
}
