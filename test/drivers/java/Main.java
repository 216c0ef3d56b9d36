// SPDX-License-Identifier: Apache-2.0

import io.github.bucket4j.BucketConfiguration;
import io.github.bucket4j.redis.lettuce.Bucket4jLettuce;
import io.lettuce.core.RedisClient;
import java.time.Duration;
import java.util.*;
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

    static void lock(Pair<? extends Lock> locks) {
        check("exclusive", List.of(locks.a.tryLock(), locks.b.tryLock()), List.of(true, false));
        locks.a.unlock();
        check("handed over", List.of(locks.b.tryLock(), locks.a.tryLock()), List.of(true, false));
        locks.b.unlock();
    }

    /** Five alternating requests against a limit of three. */
    static <T> void limit(Pair<T> hosts, Predicate<T> hit) {
        check("admitted", IntStream.range(0, 5).mapToObj(i -> hit.test(i % 2 == 0 ? hosts.a : hosts.b)).toList(), List.of(true, true, true, false, false));
    }

    public static void main(String[] args) {
        var ports = new Pair<>(args[0], args[1]).map(Integer::valueOf);
        var clients = ports.map(port -> RedisClient.create("redis://127.0.0.1:" + port));
        SpringDrivers.register(ports);
        RedissonDrivers.register(ports);
        drivers.put("bucket4j", () -> {
            var rule = BucketConfiguration.builder().addLimit(l -> l.capacity(3).refillGreedy(3, HOUR)).build();
            limit(clients.map(c -> Bucket4jLettuce.casBasedBuilder(c).build().builder().build("anna".getBytes(), () -> rule)), b -> b.tryConsume(1));
        });
        var admin = clients.a.connect().sync();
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
