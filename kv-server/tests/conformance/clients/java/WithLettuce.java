import io.lettuce.core.ClientOptions;
import io.lettuce.core.KeyValue;
import io.lettuce.core.RedisClient;
import io.lettuce.core.RedisURI;
import io.lettuce.core.ScanArgs;
import io.lettuce.core.ScanIterator;
import io.lettuce.core.api.StatefulRedisConnection;
import io.lettuce.core.api.sync.RedisCommands;
import io.lettuce.core.cluster.ClusterClientOptions;
import io.lettuce.core.cluster.RedisClusterClient;
import io.lettuce.core.cluster.api.StatefulRedisClusterConnection;
import io.lettuce.core.cluster.api.async.RedisClusterAsyncCommands;
import io.lettuce.core.cluster.api.sync.RedisClusterCommands;
import io.lettuce.core.codec.ByteArrayCodec;
import io.lettuce.core.protocol.ProtocolVersion;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.HashSet;
import java.util.List;
import java.util.Set;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import java.util.stream.Collectors;

/** Lettuce, which sends over one connection what its threads ask, without waiting for replies. */
final class WithLettuce {
    private final Scenario scenario;

    WithLettuce(Scenario scenario) {
        this.scenario = scenario;
    }

    void run() throws Exception {
        if (scenario.cluster()) {
            List<RedisURI> nodes = scenario.nodes().stream()
                .map(node -> uri(node, scenario.password(), 0)).collect(Collectors.toList());
            RedisClusterClient client = RedisClusterClient.create(nodes);
            ClusterClientOptions.Builder options = ClusterClientOptions.builder();
            if (scenario.resp() != null) {
                options.protocolVersion(version());
            }
            client.setOptions(options.build());
            StatefulRedisClusterConnection<byte[], byte[]> connection = client.connect(ByteArrayCodec.INSTANCE);
            everything(connection.sync(), connection.async());
            client.shutdown(0, 1, TimeUnit.SECONDS);
            return;
        }
        RedisClient client = alone(scenario.password(), 0);
        StatefulRedisConnection<byte[], byte[]> connection = client.connect(ByteArrayCodec.INSTANCE);
        everything(connection.sync(), connection.async());
        transaction(connection.sync());
        if (scenario.other() != null) {
            RedisClient selected = alone(scenario.password(), scenario.otherDb());
            byte[] value = selected.connect(ByteArrayCodec.INSTANCE).sync().get(scenario.other().key());
            Clients.check("SELECT", value, scenario.other().value());
            Clients.check("another database has other keys", connection.sync().get(scenario.other().key()), null);
            selected.shutdown(0, 1, TimeUnit.SECONDS);
        }
        if (scenario.password() != null) {
            RedisClient wrong = alone("wrong", 0);
            // Lettuce sometimes reports a closed connection instead of the handshake's error, even with Redis.
            String error;
            int attempts = 0;
            do {
                error = Clients.refused("a wrong password", () -> wrong.connect().sync().ping());
            } while (error.contains("Connection closed prematurely") && ++attempts < 5);
            Clients.mentions("a wrong password", error, "WRONGPASS");
            wrong.shutdown(0, 1, TimeUnit.SECONDS);
        }
        client.shutdown(0, 1, TimeUnit.SECONDS);
    }

    private void everything(RedisClusterCommands<byte[], byte[]> client, RedisClusterAsyncCommands<byte[], byte[]> async)
            throws Exception {
        for (Scenario.Pair pair : scenario.pairs()) {
            Clients.check("GET of a key", client.get(pair.key()), pair.value());
        }
        for (byte[] key : scenario.misses()) {
            Clients.check("GET of no key", client.get(key), null);
        }
        byte[][] keys = scenario.sameSlotKeys();
        byte[][] more = Arrays.copyOf(keys, keys.length + 1);
        more[keys.length] = (Clients.text(keys[0]) + "-absent").getBytes(); // has the same hash tag
        List<byte[]> values = scenario.sameSlot().stream().map(Scenario.Pair::value).collect(Collectors.toList());
        values.add(null);
        List<KeyValue<byte[], byte[]>> found = client.mget(more);
        Clients.check("MGET", found.stream().map(pair -> pair.getValueOrElse(null)).toArray(), values.toArray());
        Clients.check("EXISTS", client.exists(more), (long) keys.length);
        Scenario.Pair first = scenario.pairs().get(0);
        byte[] missing = scenario.misses().get(0);
        int length = first.value().length;
        Clients.check("STRLEN", client.strlen(first.key()), (long) length);
        Clients.check("STRLEN of no key", client.strlen(missing), 0L);
        Clients.check("GETRANGE", client.getrange(first.key(), 1, -2), Arrays.copyOfRange(first.value(), 1, length - 1));
        Clients.check("TYPE", client.type(first.key()), "string");
        Clients.check("TYPE of no key", client.type(missing), "none");
        Clients.check("TTL", client.ttl(first.key()), -1L);
        Clients.check("TTL of no key", client.ttl(missing), -2L);
        Clients.check("PTTL", client.pttl(first.key()), -1L);
        Clients.check("INFO", client.info().contains("redis_version:"), true);

        Set<String> seen = new HashSet<>();
        ScanIterator.scan(client, ScanArgs.Builder.limit(100)).forEachRemaining(key -> seen.add(Clients.text(key)));
        Clients.check("SCAN sees every key", seen.size(), scenario.total());
        boolean all = scenario.pairs().stream().allMatch(pair -> seen.contains(Clients.text(pair.key())));
        Clients.check("SCAN sees these keys", all, true);

        List<Future<byte[]>> replies = new ArrayList<>();
        for (int round = 0; round < 50; round++) {
            scenario.pairs().forEach(pair -> replies.add(async.get(pair.key())));
        }
        for (int at = 0; at < replies.size(); at++) {
            byte[] value = scenario.pairs().get(at % scenario.pairs().size()).value();
            if (!Arrays.equals(replies.get(at).get(30, TimeUnit.SECONDS), value)) {
                Clients.fail("pipeline", "request " + at);
            }
        }
        Clients.check("pipeline", replies.size(), 50 * scenario.pairs().size());

        if (scenario.refusal() != null) {
            String error = Clients.refused("a refused SET", () -> client.set(first.key(), "other".getBytes()));
            Clients.mentions("a refused SET", error, scenario.refusal());
            Clients.check("GET after a refused SET", client.get(first.key()), first.value());
        }
    }

    private void transaction(RedisCommands<byte[], byte[]> client) {
        client.multi();
        scenario.sameSlot().forEach(pair -> client.get(pair.key()));
        Object[] values = scenario.sameSlot().stream().map(Scenario.Pair::value).toArray();
        Clients.check("transaction", client.exec().stream().toArray(), values);
    }

    private RedisClient alone(String password, int database) {
        RedisClient client = RedisClient.create(uri(scenario.nodes().get(0), password, database));
        ClientOptions.Builder options = ClientOptions.builder();
        if (scenario.resp() != null) {
            options.protocolVersion(version());
        }
        client.setOptions(options.build());
        return client;
    }

    private ProtocolVersion version() {
        return scenario.resp() == 3 ? ProtocolVersion.RESP3 : ProtocolVersion.RESP2;
    }

    private static RedisURI uri(Scenario.Node node, String password, int database) {
        RedisURI.Builder uri = RedisURI.builder().withHost(node.host()).withPort(node.port()).withDatabase(database);
        return password == null ? uri.build() : uri.withPassword(password.toCharArray()).build();
    }
}
