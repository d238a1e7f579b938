// Checks Redisson's lock during a failover. The arguments are the ports of the sentinels.
// libraries_during_failover_test.ts runs this program, and kills a node after it has printed "ready".

import org.redisson.Redisson;
import org.redisson.api.RedissonClient;
import org.redisson.client.RedisException;
import org.redisson.config.Config;

static final int CLIENTS = 3;
static final int THREADS = 6;
static final int TURNS = 3;

enum Outcome { WON, REFUSED, FAILED }

final List<RedissonClient> clients = new ArrayList<>();

RedissonClient connect(String[] ports) {
  var config = new Config();
  var sentinels = config.useSentinelServers().setMasterName("mymaster");
  for (var port : ports) sentinels.addSentinelAddress("redis://127.0.0.1:" + port);
  return Redisson.create(config);
}

/** Ends the program, whose other threads might wait for a lock for ever. */
<T> T fail(Throwable error) {
  error.printStackTrace();
  System.exit(1);
  return null;
}

/** Makes the same call in several threads, which are spread over the clients. */
<T> List<T> together(Function<RedissonClient, T> call) {
  try (var threads = Executors.newThreadPerTaskExecutor(Thread::new)) {
    var calls = IntStream.range(0, THREADS)
      .mapToObj(index -> clients.get(index % clients.size()))
      .map(client -> CompletableFuture.supplyAsync(() -> call.apply(client), threads).exceptionally(this::fail))
      .toList();
    return calls.stream().map(CompletableFuture::join).toList();
  }
}

/** The lease outlasts the test, so a waiting thread wakes only if the script that unlocks publishes its message. */
void lockInTurn() {
  var name = UUID.randomUUID().toString();
  var holders = new AtomicInteger();
  together(client -> {
    var lock = client.getLock(name);
    for (int turn = 0; turn < TURNS; turn++) {
      lock.lock(1, TimeUnit.HOURS);
      if (holders.incrementAndGet() != 1) throw new AssertionError("the lock has two holders");
      if (!lock.isHeldByCurrentThread()) throw new AssertionError("the lock has lost its holder");
      holders.decrementAndGet();
      lock.unlock();
    }
    return true;
  });
}

/** Of all threads, at most one may get a new lock. Returns whether every call has succeeded. */
boolean lockOnce() {
  var name = UUID.randomUUID().toString();
  var outcomes = together(client -> {
    try {
      return client.getLock(name).tryLock() ? Outcome.WON : Outcome.REFUSED;
    } catch (RedisException _) {
      return Outcome.FAILED;
    }
  });
  if (Collections.frequency(outcomes, Outcome.WON) > 1) throw new AssertionError("the lock has two holders");
  return !outcomes.contains(Outcome.FAILED);
}

void main(String[] ports) {
  Thread.currentThread().setUncaughtExceptionHandler((_, error) -> fail(error));
  for (int index = 0; index < CLIENTS; index++) clients.add(connect(ports));
  lockInTurn();
  var killed = CompletableFuture.runAsync(IO::readln);
  IO.println("ready");
  while (!killed.isDone()) lockOnce();
  while (!lockOnce()) continue;
  lockInTurn();
  IO.println("redisson");
  System.exit(0);
}
