// Jedis, Lettuce or Redisson for ../test_failover.py: it appends jobs to a list, and reads them back.

import io.lettuce.core.RedisClient;
import io.lettuce.core.RedisURI;
import org.redisson.Redisson;
import org.redisson.api.RList;
import org.redisson.client.codec.StringCodec;
import org.redisson.config.Config;
import redis.clients.jedis.DefaultJedisClientConfig;
import redis.clients.jedis.HostAndPort;
import redis.clients.jedis.RedisSentinelClient;
import redis.clients.jedis.SslOptions;

final String[] HOSTS = System.getenv("HOSTS").split(" ");
final int PORT = Integer.parseInt(System.getenv("PORT"));
final String LOGIN = System.getenv("LOGIN");
final String PASSWORD = System.getenv("PASSWORD");

record Jobs(Consumer<String> send, Supplier<List<String>> read) {}

Jobs jedis(String key) {
  var sentinels = new LinkedHashSet<HostAndPort>();
  for (var host : HOSTS) sentinels.add(new HostAndPort(host, PORT));
  var login = DefaultJedisClientConfig.builder().user(LOGIN).password(PASSWORD);
  var config = login.sslOptions(SslOptions.defaults()).timeoutMillis(5000).build();
  var builder = RedisSentinelClient.builder().masterName("mymaster").sentinels(sentinels);
  var client = builder.clientConfig(config).sentinelClientConfig(config).build();
  return new Jobs(number -> client.rpush(key, number), () -> client.lrange(key, 0, -1));
}

// Behind HAProxy, since with Sentinel release 6.8 stays with a node that is cut off.
Jobs lettuce(String key) {
  var uri = RedisURI.Builder.redis(System.getenv("ANEL_PROXY_HOST"), PORT).withAuthentication(LOGIN, PASSWORD);
  var client = RedisClient.create(uri.withTimeout(Duration.ofSeconds(5)).build()).connect().sync();
  return new Jobs(number -> client.rpush(key, number), () -> client.lrange(key, 0, -1));
}

Jobs redisson(String key) {
  var config = new Config().setUsername(LOGIN).setPassword(PASSWORD);
  var servers = config.useSentinelServers().setMasterName("mymaster");
  servers.setMasterConnectionMinimumIdleSize(1).setSlaveConnectionMinimumIdleSize(1);
  servers.setSentinelUsername(LOGIN).setSentinelPassword(PASSWORD);
  for (var host : HOSTS) servers.addSentinelAddress("rediss://" + host + ":" + PORT);
  RList<String> list = Redisson.create(config).getList(key, StringCodec.INSTANCE);
  return new Jobs(list::add, list::readAll);
}

void trustTheAuthority() throws Exception {
  var store = KeyStore.getInstance("JKS");
  store.load(null, null);
  try (var in = Files.newInputStream(Path.of(System.getenv("AUTHORITY")));
      var out = Files.newOutputStream(Path.of("trusted.jks"))) {
    store.setCertificateEntry("ring", CertificateFactory.getInstance("X.509").generateCertificate(in));
    store.store(out, new char[0]);
  }
  System.setProperty("javax.net.ssl.trustStore", "trusted.jks");
}

void note(String file, Object number) throws Exception {
  Files.writeString(Path.of(file), number + "\n", StandardOpenOption.CREATE, StandardOpenOption.APPEND);
}

void main(String[] arguments) throws Exception {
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
