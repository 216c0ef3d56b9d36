// SPDX-License-Identifier: Apache-2.0

import java.time.*;
import java.util.*;
import java.util.concurrent.*;
import net.javacrumbs.shedlock.core.LockConfiguration;
import net.javacrumbs.shedlock.provider.redis.spring.RedisLockProvider;
import org.springframework.data.redis.cache.RedisCacheManager;
import org.springframework.data.redis.connection.lettuce.LettuceConnectionFactory;
import org.springframework.data.redis.core.RedisTemplate;
import org.springframework.data.redis.listener.*;
import org.springframework.data.redis.serializer.RedisSerializer;
import org.springframework.integration.redis.util.RedisLockRegistry;
import org.springframework.session.*;
import org.springframework.session.data.redis.*;
import org.springframework.session.data.redis.config.ConfigureNotifyKeyspaceEventsAction;

class SpringDrivers extends Main {
    static void register(Pair<Integer> ports) {
        var connections = ports.map(port -> {
            var factory = new LettuceConnectionFactory("127.0.0.1", port);
            factory.afterPropertiesSet();
            return factory;
        });
        var templates = connections.map(factory -> {
            var redis = new RedisTemplate<String, Object>();
            redis.setConnectionFactory(factory);
            redis.setKeySerializer(RedisSerializer.string());
            redis.setHashKeySerializer(RedisSerializer.string());
            redis.afterPropertiesSet();
            return redis;
        });
        drivers.put("spring-cache", () -> {
            var caches = connections.map(factory -> RedisCacheManager.create(factory).getCache("prices"));
            check("computed once", List.of(caches.a().get("book", () -> 10), caches.b().get("book", () -> 12)), List.of(10, 10));
            check("putIfAbsent", caches.b().putIfAbsent("book", 9).get(), 10);
            caches.b().invalidate(); // clear does not wait for the server
            check("cleared", caches.a().get("book"), null);
        });
        drivers.put("spring-session", () -> {
            Pair<SessionRepository<? extends Session>> stores = templates.map(RedisSessionRepository::new);
            String id = login(stores.a());
            check("logged in", stores.b().findById(id).getAttribute(USER), "anna");
            stores.b().deleteById(id);
            check("logged out", stores.a().findById(id), null);
        });
        drivers.put("spring-session-indexed", () -> indexed(templates.map(RedisIndexedSessionRepository::new), connections.a()));
        drivers.put("spring-lock-registry", () -> lock(connections.map(factory -> new RedisLockRegistry(factory, "locks").obtain("job"))));
        drivers.put("shedlock", () -> {
            var providers = connections.map(factory -> new RedisLockProvider(factory));
            var job = new LockConfiguration(Instant.now(), "job", HOUR, Duration.ZERO);
            var held = providers.a().lock(job).orElseThrow();
            check("acquired while held", providers.b().lock(job).isPresent(), false);
            held.unlock();
            check("acquired after release", providers.b().lock(job).isPresent(), true);
            var raced = new LockConfiguration(Instant.now(), "raced", HOUR, Duration.ZERO);
            race("owners", 1, providers, (provider, meet) -> {
                meet.call();
                var won = provider.lock(raced);
                meet.call();
                won.ifPresent(lock -> lock.unlock());
                return won.isPresent() ? 1 : 0;
            });
        });
    }

    static final String USER = FindByIndexNameSessionRepository.PRINCIPAL_NAME_INDEX_NAME;

    static <S extends Session> String login(SessionRepository<S> store) {
        S session = store.createSession();
        session.setAttribute(USER, "anna");
        store.save(session);
        return session.getId();
    }

    static void indexed(Pair<RedisIndexedSessionRepository> stores, LettuceConnectionFactory first) throws Exception {
        new ConfigureNotifyKeyspaceEventsAction().configure(first.getConnection());
        var events = new LinkedBlockingQueue<String>();
        stores.a().setApplicationEventPublisher(event -> events.add(event.getClass().getSimpleName()));
        var listener = new RedisMessageListenerContainer();
        listener.setConnectionFactory(first);
        listener.setMaxSubscriptionRegistrationWaitingTime(60_000);
        listener.addMessageListener(stores.a(), new ChannelTopic(stores.a().getSessionDeletedChannel()));
        listener.afterPropertiesSet();
        listener.start();
        String id = login(stores.a());
        login(stores.b());
        check("sessions of a user", stores.a().findByPrincipalName("anna").size(), 2);
        stores.b().deleteById(id);
        check("event on the other host", events.poll(30, TimeUnit.SECONDS), "SessionDeletedEvent");
        check("after logout", stores.a().findByPrincipalName("anna").size(), 1);
        listener.stop();
    }
}
