// Jedis, Lettuce or Redisson for ../test_failover.py: it appends jobs to a list, and reads them back.

import io.lettuce.core.RedisClient;
import io.lettuce.core.RedisURI;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.StandardOpenOption;
import java.security.KeyStore;
import java.security.cert.CertificateFactory;
import java.time.Duration;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.function.Consumer;
import java.util.function.Supplier;
import org.redisson.Redisson;
import org.redisson.api.RList;
import org.redisson.client.codec.StringCodec;
import org.redisson.config.Config;
import redis.clients.jedis.DefaultJedisClientConfig;
import redis.clients.jedis.HostAndPort;
import redis.clients.jedis.JedisSentineled;

public class Failover {
  static final String[] HOSTS = System.getenv("HOSTS").split(" ");
  static final int PORT = Integer.parseInt(System.getenv("PORT"));
  static final String LOGIN = System.getenv("LOGIN");
  static final String PASSWORD = System.getenv("PASSWORD");

  record Jobs(Consumer<String> send, Supplier<List<String>> read) {}

  static Jobs jedis(String key) {
    var sentinels = new LinkedHashSet<HostAndPort>();
    for (var host : HOSTS) sentinels.add(new HostAndPort(host, PORT));
    var config =
        DefaultJedisClientConfig.builder().user(LOGIN).password(PASSWORD).ssl(true).timeoutMillis(5000).build();
    var client = new JedisSentineled("mymaster", config, sentinels, config);
    return new Jobs(number -> client.rpush(key, number), () -> client.lrange(key, 0, -1));
  }

  // Behind HAProxy, since with Sentinel it stays with a node that is cut off.
  static Jobs lettuce(String key) {
    var uri = RedisURI.Builder.redis(System.getenv("ANEL_PROXY_HOST"), PORT).withAuthentication(LOGIN, PASSWORD);
    var client = RedisClient.create(uri.withTimeout(Duration.ofSeconds(5)).build()).connect().sync();
    return new Jobs(number -> client.rpush(key, number), () -> client.lrange(key, 0, -1));
  }

  static Jobs redisson(String key) {
    var config = new Config();
    var servers = config.useSentinelServers().setMasterName("mymaster");
    servers.setUsername(LOGIN).setPassword(PASSWORD).setMasterConnectionMinimumIdleSize(1);
    servers.setSlaveConnectionMinimumIdleSize(1).setSentinelUsername(LOGIN).setSentinelPassword(PASSWORD);
    for (var host : HOSTS) servers.addSentinelAddress("rediss://" + host + ":" + PORT);
    RList<String> list = Redisson.create(config).getList(key, StringCodec.INSTANCE);
    return new Jobs(list::add, list::readAll);
  }

  static void trustTheAuthority() throws Exception {
    var store = KeyStore.getInstance("JKS");
    store.load(null, null);
    try (var in = Files.newInputStream(Path.of(System.getenv("AUTHORITY")));
        var out = Files.newOutputStream(Path.of("trusted.jks"))) {
      store.setCertificateEntry("ring", CertificateFactory.getInstance("X.509").generateCertificate(in));
      store.store(out, new char[0]);
    }
    System.setProperty("javax.net.ssl.trustStore", "trusted.jks");
  }

  static void note(String file, Object number) throws Exception {
    Files.writeString(Path.of(file), number + "\n", StandardOpenOption.CREATE, StandardOpenOption.APPEND);
  }

  public static void main(String[] arguments) throws Exception {
    trustTheAuthority();
    var key = arguments[0] + ":" + System.getenv("QUEUE");
    var jobs =
        switch (arguments[0]) {
          case "jedis" -> jedis(key);
          case "lettuce" -> lettuce(key);
          default -> redisson(key);
        };
    for (int number = 0; ; number++) {
      try {
        if (Files.exists(Path.of("stop"))) {
          note("stopped", number);
        } else {
          jobs.send().accept(String.valueOf(number));
          note("acknowledged", number);
        }
        for (var each : jobs.read().get()) note("done", each);
      } catch (RuntimeException error) {
        System.err.println(error);
      }
      Thread.sleep(200);
    }
  }
}
