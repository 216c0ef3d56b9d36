// SPDX-License-Identifier: Apache-2.0

import io.lettuce.core.ReadFrom;
import io.lettuce.core.RedisClient;
import io.lettuce.core.RedisURI;
import io.lettuce.core.api.sync.RedisSetCommands;
import io.lettuce.core.cluster.ClusterClientOptions;
import io.lettuce.core.cluster.ClusterTopologyRefreshOptions;
import io.lettuce.core.cluster.RedisClusterClient;
import io.lettuce.core.codec.StringCodec;
import io.lettuce.core.masterreplica.MasterReplica;
import io.lettuce.core.pubsub.RedisPubSubAdapter;
import io.lettuce.core.pubsub.StatefulRedisPubSubConnection;
import java.time.Duration;
import java.util.HashSet;
import java.util.List;
import java.util.function.Consumer;
import java.util.function.Predicate;
import org.redisson.Redisson;
import org.redisson.config.Config;
import redis.clients.jedis.JedisPubSub;
import redis.clients.jedis.JedisSentinelPool;

/** A client of TestClientFailover. The type failoverClient describes its behaviour. */
public class Failover {
  record Client(Consumer<String> add, Predicate<String> has) {}

  static final Duration TIMEOUT = Duration.ofSeconds(5);
  static String key, password;
  static List<String> addresses;

  public static void main(String[] args) throws Exception {
    key = args[1];
    password = args[2];
    addresses = List.of(args).subList(3, args.length);
    Client client = connect(args[0]);
    repeat(n -> {
      client.add.accept(n);
      System.out.println("acked " + n);
      System.out.println((client.has.test(n) ? "read " : "lost ") + n);
    });
  }

  static void repeat(Consumer<String> step) {
    for (int n = 0; ; n++) {
      try {
        Thread.sleep(300);
        step.accept(Integer.toString(n));
      } catch (RuntimeException | InterruptedException e) {
        System.out.println("error " + e);
      }
    }
  }

  static void received(String text) {
    System.out.println("message " + text);
  }

  static Client connect(String mode) {
    return switch (mode) {
      case "jedis-sentinel" -> jedis();
      case "redisson-sentinel" -> redisson();
      case "lettuce-sentinel" -> lettuce(false);
      case "lettuce-masterreplica" -> lettuce(true);
      case "lettuce-cluster" -> lettuceCluster();
      default -> throw new IllegalArgumentException(mode);
    };
  }

  static Client jedis() {
    var pool = new JedisSentinelPool("shop", new HashSet<>(addresses), password);
    new Thread(() -> repeat(n -> {
      try (var jedis = pool.getResource()) {
        jedis.subscribe(new JedisPubSub() {
          @Override public void onMessage(String channel, String text) { received(text); }
        }, key);
      }
    })).start();
    // Jedis keeps a connection that is in use while the master changes, and takes it for a connection to
    // the new master. So close the idle connections now and then, as the manual advises.
    new Thread(() -> repeat(n -> { if (n.endsWith("0")) pool.clear(); })).start();
    return new Client(
        value -> { try (var jedis = pool.getResource()) { jedis.sadd(key, value); } },
        value -> { try (var jedis = pool.getResource()) { return jedis.sismember(key, value); } });
  }

  static Client redisson() {
    var config = new Config().setPassword(password).setCodec(org.redisson.client.codec.StringCodec.INSTANCE);
    var servers = config.useSentinelServers().setMasterName("shop");
    addresses.forEach(address -> servers.addSentinelAddress("redis://" + address));
    var client = Redisson.create(config);
    client.getTopic(key).addListener(String.class, (channel, text) -> received(text));
    var set = client.<String>getSet(key);
    return new Client(set::add, set::contains);
  }

  /** With masterReplica, this connects as Open-Xchange App Suite 8 does in its mode "sentinel". */
  static Client lettuce(boolean masterReplica) {
    var uri = RedisURI.create("redis-sentinel://" + password + "@" + String.join(",", addresses) + "#shop");
    uri.setTimeout(TIMEOUT);
    var client = RedisClient.create();
    if (!masterReplica) return ofLettuce(client.connect(uri).sync(), client.connectPubSub(uri));
    var connection = MasterReplica.connect(client, StringCodec.UTF8, uri);
    connection.setReadFrom(ReadFrom.UPSTREAM_PREFERRED);
    return ofLettuce(connection.sync(), client.connectPubSub(uri));
  }

  static Client lettuceCluster() {
    var seeds = addresses.stream().map(address -> RedisURI.create("redis://" + password + "@" + address + "?timeout=5s")).toList();
    var client = RedisClusterClient.create(seeds);
    var refresh = ClusterTopologyRefreshOptions.builder().enablePeriodicRefresh(Duration.ofSeconds(2)).build();
    client.setOptions(ClusterClientOptions.builder().topologyRefreshOptions(refresh).build());
    var connection = client.connect();
    connection.setReadFrom(ReadFrom.REPLICA_PREFERRED); // as in Open-Xchange, whose reads must stay local
    return ofLettuce(connection.sync(), client.connectPubSub());
  }

  static Client ofLettuce(RedisSetCommands<String, String> commands, StatefulRedisPubSubConnection<String, String> subscriber) {
    subscriber.addListener(new RedisPubSubAdapter<>() {
      @Override public void message(String channel, String text) { received(text); }
    });
    subscriber.sync().subscribe(key);
    return new Client(value -> commands.sadd(key, value), value -> commands.sismember(key, value));
  }
}
