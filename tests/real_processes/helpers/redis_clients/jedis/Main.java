// Lets tests call Jedis with its default options. ../drivers.ts describes the input and the output.

import com.google.gson.Gson;
import java.util.*;
import redis.clients.jedis.*;

public class Main {
  static final Set<HostAndPort> nodes = new LinkedHashSet<>();
  static UnifiedJedis client;

  static Object list(RedisClusterClient cluster) {
    List<String> scanned = new ArrayList<>(), keys = new ArrayList<>();
    long size = 0;
    for (ConnectionPool pool : cluster.getClusterNodes().values()) {
      try (Jedis master = new Jedis(pool.getResource())) {
        String cursor = "0";
        do {
          var page = master.scan(cursor);
          scanned.addAll(page.getResult());
          cursor = page.getCursor();
        } while (!cursor.equals("0"));
        keys.addAll(master.keys("*"));
        size += master.dbSize();
      }
    }
    return List.of(scanned, keys, size);
  }

  static Object call(String mode, String[] words) {
    // On a busy machine the first attempt to connect may time out. The next call then tries again.
    if (client == null) {
      client = mode.equals("cluster")
        ? RedisClusterClient.create(nodes)
        : RedisSentinelClient.builder().masterName("shop").sentinels(nodes).build();
    }
    return switch (words[0]) {
      case "add" -> client.sadd(words[1], words[2]);
      case "read" -> Arrays.stream(words).skip(1).map(client::scard).toList();
      case "list" -> list((RedisClusterClient) client);
      case "master" -> ((RedisSentinelClient) client).getCurrentMaster().getPort();
      default -> "unknown method";
    };
  }

  /** The arguments are `cluster` or `sentinel`, and then the addresses. */
  public static void main(String[] args) {
    Arrays.stream(args).skip(1).map(HostAndPort::from).forEach(nodes::add);
    Gson gson = new Gson();
    for (Scanner input = new Scanner(System.in); input.hasNextLine(); ) {
      try {
        System.out.println(gson.toJson(call(args[0], input.nextLine().split(" "))));
      } catch (RuntimeException error) {
        System.out.println(gson.toJson(error.toString()));
      }
    }
    System.exit(0);
  }
}
