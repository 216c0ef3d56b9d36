// SPDX-License-Identifier: Apache-2.0

import io.github.bucket4j.BucketConfiguration;
import io.github.bucket4j.redis.lettuce.Bucket4jLettuce;
import io.lettuce.core.RedisClient;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.*;
import java.util.concurrent.locks.Lock;
import java.util.function.*;
import java.util.stream.IntStream;

/** java Main PORT PORT [DRIVER ...]: see ../doc.go. */
public class Main {
    interface Scenario {
        void run() throws Exception;
    }

    /** One object for each host. */
    record Pair<T>(T a, T b) {
        <R> Pair<R> map(Function<T, R> f) {
            return new Pair<>(f.apply(a), f.apply(b));
        }
    }

    static final Duration HOUR = Duration.ofHours(1);
    static final Map<String, Scenario> drivers = new TreeMap<>();
    static String current;

    static void check(String what, Object got, Object want) {
        System.out.println(current + "\t" + what + ": " + got);
        if (!Objects.equals(got, want)) throw new IllegalStateException("want " + want);
    }

    /** Polls for the effect of a message, which is not acknowledged. */
    static void eventually(String what, Supplier<Object> got, Object want) throws InterruptedException {
        for (int i = 0; i < 2000 && !Objects.equals(got.get(), want); i++) Thread.sleep(10);
        check(what, got.get(), want);
    }

    /** The part of one host in a round. It returns how often it has won; meet waits for the other host. */
    interface Player<T> {
        int play(T host, Callable<?> meet) throws Exception;
    }

    /** Lets both hosts play at once, and adds their results. */
    static <T> void race(String what, int want, Pair<T> hosts, Player<T> player) throws Exception {
        var totals = new TreeSet<Integer>();
        var threads = Executors.newFixedThreadPool(2);
        for (int i = Integer.parseInt(System.getenv().getOrDefault("RACE_ROUNDS", "0")); i > 0; i--) {
            var barrier = new CyclicBarrier(2);
            var results = hosts.map(host -> threads.submit(() -> player.play(host, () -> barrier.await(1, TimeUnit.MINUTES))));
            totals.add(results.a.get() + results.b.get());
        }
        threads.shutdown();
        if (!totals.isEmpty()) check(what + " in a race", totals, Set.of(want));
    }

    static void lock(Pair<? extends Lock> locks) throws Exception {
        check("exclusive", List.of(locks.a.tryLock(), locks.b.tryLock()), List.of(true, false));
        locks.a.unlock();
        check("handed over", List.of(locks.b.tryLock(), locks.a.tryLock()), List.of(true, false));
        locks.b.unlock();
        race("owners", 1, locks, (lock, meet) -> {
            meet.call();
            boolean won = lock.tryLock();
            meet.call();
            if (won) lock.unlock();
            return won ? 1 : 0;
        });
    }

    /** Requests against a limit of three: five alternating, and then racing after each reset. */
    static <T> void limit(Pair<T> hosts, Predicate<T> hit, Runnable reset) throws Exception {
        check("admitted", IntStream.range(0, 5).mapToObj(i -> hit.test(i % 2 == 0 ? hosts.a : hosts.b)).toList(), List.of(true, true, true, false, false));
        race("admitted", 3, hosts, (host, meet) -> {
            if (host == hosts.a) reset.run();
            meet.call();
            return (int) IntStream.range(0, 3).filter(i -> hit.test(host)).count();
        });
    }

    public static void main(String[] args) {
        var ports = new Pair<>(args[0], args[1]).map(Integer::valueOf);
        var clients = ports.map(port -> RedisClient.create("redis://127.0.0.1:" + port));
        var admin = clients.a.connect().sync();
        SpringDrivers.register(ports);
        RedissonDrivers.register(ports);
        drivers.put("bucket4j", () -> {
            var rule = BucketConfiguration.builder().addLimit(l -> l.capacity(3).refillGreedy(3, HOUR)).build();
            var buckets = clients.map(c -> Bucket4jLettuce.casBasedBuilder(c).build().builder().build("anna".getBytes(), () -> rule));
            limit(buckets, b -> b.tryConsume(1), admin::flushall);
        });
        for (String name : args.length > 2 ? List.of(args).subList(2, args.length) : drivers.keySet()) {
            current = name;
            try {
                admin.flushall();
                drivers.get(name).run();
                System.out.println(name + "\tok");
            } catch (Exception | LinkageError e) {
                System.out.println(name + "\tFAIL " + e + ", cause " + e.getCause());
            }
        }
        System.exit(0); // the drivers' threads are still running
    }
}
