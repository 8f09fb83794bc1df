// The Kafka client of `cargo xtask bench compare`. It measures in the same way as the load generator.
//
// It reads one command per line and prints one line of JSON for each, so that one JVM stays warm for all loads.
//
//   stream   [--sync true] [--fetchers N]    create the topic, and set the brokers' num.replica.fetchers
//   delete                                   delete the topic
//   produce  --seconds T [--warm-up-seconds W] [--records-per-second R] [--events FILE] [--count N] [--stop-file FILE]
//   read                                     consumers share the partitions and read them once
//   job      --records N --applications A    like produce, N records at a time, while A consumers each read all partitions
//            [--backlog B]                   producers pause while a consumer lacks B records
//
//   every command  --address A[,A...] --stream S --shards N [--ca-file FILE]
//   every load     --connections N --pids P[,P...]
//
// Each connection is a producer or consumer with a thread of its own. A flag with a dot, such as --linger.ms, sets that
// property of the client. All other properties have Kafka's defaults.

import java.io.BufferedReader;
import java.io.File;
import java.io.InputStreamReader;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Random;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicLong;
import java.util.concurrent.atomic.AtomicLongArray;
import java.util.concurrent.locks.LockSupport;
import java.util.function.IntConsumer;
import java.util.stream.Stream;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.admin.OffsetSpec;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

public final class KafkaLoad {
    static final long SECOND = 1_000_000_000L;
    /** How long an open loop may send overdue records after its end. */
    static final long GRACE = SECOND;
    static final long TIMEOUT = 120 * SECOND;
    static final long POLL_INTERVAL = SECOND / 10;
    /** The pool and the keys are like those of the load generator. */
    static final int POOL_RECORDS = 1 << 18;
    static final Random RANDOM = new Random();
    static final byte[][] KEYS = Stream.generate(KafkaLoad::randomKey).limit(POOL_RECORDS).toArray(byte[][]::new);
    /** The records' data by file name. Random bytes have no name. */
    static final Map<String, byte[][]> POOLS = new HashMap<>();

    static int fetchers = 1;

    public static void main(String[] unused) {
        try {
            BufferedReader input = new BufferedReader(new InputStreamReader(System.in));
            for (String line = input.readLine(); line != null; line = input.readLine()) {
                System.out.println(execute(line.trim().split(" +")));
                System.out.flush();
            }
        } catch (Throwable error) {
            error.printStackTrace();
            System.exit(1);
        }
    }

    static String execute(String[] words) throws Exception {
        Map<String, String> args = new HashMap<>();
        for (int at = 1; at + 1 < words.length; at += 2) {
            args.put(words[at].substring(2), words[at + 1]);
        }
        return switch (words[0]) {
            case "stream" -> createTopic(args);
            case "delete" -> deleteTopic(args);
            case "produce" -> produce(args);
            case "job" -> job(args);
            case "read" -> read(args);
            default -> throw new IllegalArgumentException("unknown command " + words[0]);
        };
    }

    static String createTopic(Map<String, String> args) throws Exception {
        short brokers = (short) args.get("address").split(",").length;
        try (Admin admin = Admin.create(config(args))) {
            await("all brokers are up", () -> admin.describeCluster().nodes().get().size() == brokers);
            // Fetchers outlive their topic. A resize replaces them, so that they resolve their leaders again.
            setFetchers(admin, brokers, fetchers == 2 ? 1 : 2);
            setFetchers(admin, brokers, Integer.parseInt(args.getOrDefault("fetchers", "1")));
            NewTopic topic = new NewTopic(args.get("stream"), Integer.parseInt(args.get("shards")), brokers);
            topic.configs(Boolean.parseBoolean(args.get("sync")) ? Map.of("flush.messages", "1") : Map.of());
            admin.createTopics(List.of(topic)).all().get();
            Map<TopicPartition, OffsetSpec> ends = new HashMap<>();
            partitions(args, 0, 1).forEach(partition -> ends.put(partition, OffsetSpec.latest()));
            await("all leaders respond", () -> admin.listOffsets(ends).all().get().size() == ends.size());
        }
        return "{}";
    }

    /** Kafka lets one change at most double or halve a thread pool. */
    static void setFetchers(Admin admin, int brokers, int wanted) throws Exception {
        while (fetchers != wanted) {
            fetchers = Math.max(fetchers / 2, Math.min(fetchers * 2, wanted));
            ConfigEntry entry = new ConfigEntry("num.replica.fetchers", Integer.toString(fetchers));
            ConfigResource cluster = new ConfigResource(ConfigResource.Type.BROKER, "");
            AlterConfigOp change = new AlterConfigOp(entry, AlterConfigOp.OpType.SET);
            admin.incrementalAlterConfigs(Map.of(cluster, List.of(change))).all().get();
            for (int id = 1; id <= brokers; id++) {
                ConfigResource broker = new ConfigResource(ConfigResource.Type.BROKER, Integer.toString(id));
                await("a broker has its fetchers", () -> {
                    ConfigEntry seen = admin.describeConfigs(List.of(broker)).all().get().get(broker).get(entry.name());
                    return seen.value().equals(entry.value());
                });
            }
        }
    }

    static String deleteTopic(Map<String, String> args) throws Exception {
        try (Admin admin = Admin.create(config(args))) {
            admin.deleteTopics(List.of(args.get("stream"))).all().get();
        }
        return "{}";
    }

    static String produce(Map<String, String> args) throws Exception {
        String topic = args.get("stream");
        int clients = Integer.parseInt(args.get("connections"));
        long count = args.containsKey("count") ? Long.parseLong(args.get("count")) : Long.MAX_VALUE;
        boolean isOpenLoop = args.containsKey("records-per-second");
        long interval = isOpenLoop ? SECOND / Long.parseLong(args.get("records-per-second")) : 0;
        byte[][] pool = pool(args.get("events"));
        List<KafkaProducer<byte[], byte[]>> producers = producers(args);
        Run run = new Run(args);
        return run.measure(clients, index -> {
            KafkaProducer<byte[], byte[]> producer = producers.get(index);
            for (long slot = index; slot < count; slot += clients) {
                long due = isOpenLoop ? run.beginsAt + slot * interval : System.nanoTime();
                if (due >= run.endsAt) {
                    break;
                }
                if (isOpenLoop) {
                    sleepUntil(due);
                    if (System.nanoTime() > run.endsAt + GRACE) {
                        run.completed(due, GRACE, false);
                        continue;
                    }
                }
                byte[] key = KEYS[(int) (slot % KEYS.length)];
                producer.send(new ProducerRecord<>(topic, key, pool[(int) (slot % pool.length)]), (stored, error) -> {
                    long now = System.nanoTime();
                    // An open loop counts a record by its scheduled time, so that late responses are included.
                    run.completed(isOpenLoop ? due : now, now - due, error == null);
                });
            }
            producer.close(Duration.ofNanos(TIMEOUT));
        });
    }

    /** The consumers connect before the measured period, and close after it. */
    static String read(Map<String, String> args) throws Exception {
        int clients = Integer.parseInt(args.get("connections"));
        List<KafkaConsumer<byte[], byte[]>> consumers = new ArrayList<>();
        long[] held = new long[clients];
        for (int index = 0; index < clients; index++) {
            var consumer = new KafkaConsumer<>(config(args), new ByteArrayDeserializer(), new ByteArrayDeserializer());
            List<TopicPartition> own = partitions(args, index, clients);
            consumer.assign(own);
            own.forEach(partition -> consumer.seek(partition, 0));
            held[index] = consumer.endOffsets(own).values().stream().mapToLong(Long::longValue).sum();
            consumers.add(consumer);
        }
        Run run = new Run(args);
        String report = run.measure(clients, index -> {
            for (long left = held[index]; left > 0 && System.nanoTime() < run.endsAt; ) {
                int count = consumers.get(index).poll(Duration.ofNanos(POLL_INTERVAL)).count();
                left -= count;
                run.received(count);
            }
        });
        consumers.forEach(KafkaConsumer::close);
        return report;
    }

    static String job(Map<String, String> args) throws Exception {
        byte[][] pool = pool(args.get("events"));
        List<KafkaProducer<byte[], byte[]>> producers = producers(args);
        List<KafkaConsumer<byte[], byte[]>> consumers = new ArrayList<>();
        for (int index = 0; index < Integer.parseInt(args.get("applications")); index++) {
            var consumer = new KafkaConsumer<>(config(args), new ByteArrayDeserializer(), new ByteArrayDeserializer());
            List<TopicPartition> all = partitions(args, 0, 1);
            consumer.assign(all);
            consumer.endOffsets(all).forEach((partition, end) -> consumer.seek(partition, end.longValue()));
            consumers.add(consumer);
        }
        Job job = new Job(args, pool);
        String report = job.run.measure(consumers.size() + producers.size(), index -> {
            if (index < consumers.size()) {
                job.read(consumers.get(index), index);
            } else {
                job.write(producers.get(index - consumers.size()));
            }
        });
        consumers.forEach(KafkaConsumer::close);
        return report;
    }

    static List<KafkaProducer<byte[], byte[]>> producers(Map<String, String> args) {
        List<KafkaProducer<byte[], byte[]>> producers = new ArrayList<>();
        for (int index = 0; index < Integer.parseInt(args.get("connections")); index++) {
            producers.add(new KafkaProducer<>(config(args), new ByteArraySerializer(), new ByteArraySerializer()));
            producers.get(index).partitionsFor(args.get("stream"));
        }
        return producers;
    }

    static List<TopicPartition> partitions(Map<String, String> args, int first, int step) {
        int count = Integer.parseInt(args.get("shards"));
        return Stream.iterate(first, index -> index < count, index -> index + step)
                .map(index -> new TopicPartition(args.get("stream"), index))
                .toList();
    }

    static Map<String, Object> config(Map<String, String> args) {
        Map<String, Object> config = new HashMap<>(args);
        config.keySet().removeIf(name -> !name.contains("."));
        config.put("bootstrap.servers", args.get("address"));
        if (args.containsKey("ca-file")) {
            config.put("security.protocol", "SSL");
            config.put("ssl.truststore.type", "PEM");
            config.put("ssl.truststore.location", args.get("ca-file"));
        }
        return config;
    }

    static byte[][] pool(String file) throws Exception {
        if (!POOLS.containsKey(file)) {
            try (Stream<byte[]> records = file == null
                    ? Stream.generate(KafkaLoad::randomData).limit(POOL_RECORDS)
                    : Files.lines(Path.of(file)).map(String::getBytes)) {
                POOLS.put(file, records.toArray(byte[][]::new));
            }
            // Move the pool to the old generation now, and not during a load.
            System.gc();
        }
        return POOLS.get(file);
    }

    static byte[] randomKey() {
        return String.format("key-%016x", RANDOM.nextLong()).getBytes();
    }

    static byte[] randomData() {
        byte[] data = new byte[1024];
        RANDOM.nextBytes(data);
        return data;
    }

    /** Also retries failed calls, because the brokers learn of a change one by one. */
    static void await(String what, Callable<Boolean> holds) throws Exception {
        ExecutionException last = null;
        for (long deadline = System.nanoTime() + TIMEOUT; System.nanoTime() < deadline; ) {
            try {
                if (holds.call()) {
                    return;
                }
            } catch (ExecutionException error) {
                last = error;
            }
            LockSupport.parkNanos(POLL_INTERVAL);
        }
        throw new IllegalStateException("timed out waiting until " + what, last);
    }

    static void sleepUntil(long at) {
        for (long left = at - System.nanoTime(); left > 0; left = at - System.nanoTime()) {
            LockSupport.parkNanos(left);
        }
    }

    /** The writers and readers of the whole job. Its default bounds and its keys are those of the load generator's job.rs. */
    static final class Job {
        static final long BACKLOG_INTERVAL = SECOND / 200;
        /** A key has this many hexadecimal digits of time, and as many random ones. */
        static final int DIGITS = 10;

        final Run run;
        final byte[][] pool;
        final String topic;
        /** This many records are due at once. The producer batches them by its own settings. */
        final int records;
        /** 0 in a closed loop. */
        final long rate;
        final long backlogMax;
        final AtomicLong scheduled = new AtomicLong();
        /** The sent records that have not failed. */
        final AtomicLong expected = new AtomicLong();
        final AtomicLongArray delivered;
        final AtomicInteger writers;

        Job(Map<String, String> args, byte[][] pool) {
            this.pool = pool;
            run = new Run(args);
            topic = args.get("stream");
            records = Integer.parseInt(args.get("records"));
            rate = Long.parseLong(args.getOrDefault("records-per-second", "0"));
            backlogMax = Long.parseLong(args.getOrDefault("backlog", "100000"));
            delivered = new AtomicLongArray(run.applications);
            writers = new AtomicInteger(Integer.parseInt(args.get("connections")));
        }

        void write(KafkaProducer<byte[], byte[]> producer) {
            while (true) {
                while (backlog() >= backlogMax) {
                    checkDeadline();
                    LockSupport.parkNanos(BACKLOG_INTERVAL);
                }
                long first = scheduled.getAndAdd(records);
                long due = rate > 0 ? run.beginsAt + first * SECOND / rate : System.nanoTime();
                if (due >= run.endsAt) {
                    break;
                }
                sleepUntil(due);
                boolean isMissed = System.nanoTime() > run.endsAt + GRACE;
                expected.addAndGet(records);
                for (long number = first; number < first + records; number++) {
                    if (isMissed) {
                        fail(due);
                        continue;
                    }
                    byte[] data = pool[(int) (number % pool.length)];
                    producer.send(new ProducerRecord<>(topic, key(due), data), (stored, error) -> {
                        if (error != null) {
                            fail(due);
                        }
                    });
                }
            }
            producer.close(Duration.ofNanos(TIMEOUT));
            writers.decrementAndGet();
        }

        void read(KafkaConsumer<byte[], byte[]> consumer, int application) {
            while (writers.get() > 0 || delivered.get(application) < expected.get()) {
                checkDeadline();
                var polled = consumer.poll(Duration.ofNanos(POLL_INTERVAL));
                long now = System.nanoTime();
                // One lock for all records, so that the consumers do not contend for each.
                synchronized (run) {
                    for (var received : polled) {
                        long due = due(received.key());
                        run.completed(rate > 0 ? due : now, now - due, true);
                    }
                }
                delivered.addAndGet(application, polled.count());
            }
        }

        void fail(long due) {
            expected.decrementAndGet();
            for (int application = 0; application < run.applications; application++) {
                run.completed(due, TIMEOUT, false);
            }
        }

        long backlog() {
            long slowest = Long.MAX_VALUE;
            for (int application = 0; application < run.applications; application++) {
                slowest = Math.min(slowest, delivered.get(application));
            }
            return expected.get() - slowest;
        }

        void checkDeadline() {
            if (System.nanoTime() > run.endsAt + TIMEOUT) {
                throw new IllegalStateException(backlog() + " records were not delivered");
            }
        }

        byte[] key(long due) {
            long micros = (due - run.beginsAt) / 1000;
            long random = ThreadLocalRandom.current().nextLong();
            byte[] key = new byte[2 * DIGITS];
            for (int at = DIGITS - 1; at >= 0; at--, micros >>= 4, random >>= 4) {
                key[at] = (byte) Character.forDigit((int) (micros & 15), 16);
                key[DIGITS + at] = (byte) Character.forDigit((int) (random & 15), 16);
            }
            return key;
        }

        long due(byte[] key) {
            long micros = 0;
            for (int at = 0; at < DIGITS; at++) {
                micros = micros * 16 + Character.digit((char) key[at], 16);
            }
            return run.beginsAt + micros * 1000;
        }
    }

    /** The timing and the counts of one load. */
    static final class Run {
        static final long BUCKET_NANOS = 10_000;

        /** A histogram, because a list of all latencies would burden the garbage collector. */
        final int[] latencies = new int[(int) (30 * SECOND / BUCKET_NANOS)];
        final long beginsAt = System.nanoTime();
        final long countsFrom;
        final String pids;
        final File stopFile;
        /** A job completes each record once for each of these. The report counts it once. */
        final int applications;
        volatile long endsAt;
        long records;
        long totalRecords;
        long failed;

        Run(Map<String, String> args) {
            countsFrom = beginsAt + Long.parseLong(args.getOrDefault("warm-up-seconds", "0")) * SECOND;
            endsAt = countsFrom + (args.containsKey("seconds") ? Long.parseLong(args.get("seconds")) * SECOND : TIMEOUT);
            pids = args.get("pids");
            stopFile = new File(args.getOrDefault("stop-file", ""));
            applications = Integer.parseInt(args.getOrDefault("applications", "1"));
        }

        /** Counts a written record if `at` is in the measured period. */
        synchronized void completed(long at, long latency, boolean isStored) {
            totalRecords += isStored ? 1 : 0;
            if (at >= countsFrom && at < endsAt) {
                latencies[(int) Math.min(latency / BUCKET_NANOS, latencies.length - 1)]++;
                records += isStored ? 1 : 0;
                failed += isStored ? 0 : 1;
            }
        }

        synchronized void received(int count) {
            records += count;
            totalRecords += count;
        }

        /** Runs each client on a thread of its own, and returns the report. */
        String measure(int clients, IntConsumer client) {
            CompletableFuture<?>[] each = new CompletableFuture<?>[clients];
            Arrays.setAll(each, at -> CompletableFuture.runAsync(() -> client.accept(at), task -> new Thread(task).start()));
            CompletableFuture<Void> all = CompletableFuture.allOf(each);
            Thread meter = Thread.currentThread();
            all.whenComplete((unused, error) -> LockSupport.unpark(meter));
            String self = Long.toString(ProcessHandle.current().pid());
            sleepUntil(countsFrom);
            long serverBefore = cpuNanos(pids);
            long clientBefore = cpuNanos(self);
            while (System.nanoTime() < endsAt && !all.isDone() && !stopFile.isFile()) {
                LockSupport.parkNanos(Math.min(POLL_INTERVAL, endsAt - System.nanoTime()));
            }
            endsAt = Math.min(endsAt, System.nanoTime());
            long serverNanos = cpuNanos(pids) - serverBefore;
            long clientNanos = cpuNanos(self) - clientBefore;
            all.join();
            return report(serverNanos, clientNanos);
        }

        synchronized String report(long serverNanos, long clientNanos) {
            double nanos = endsAt - countsFrom;
            return String.format(
                    Locale.ROOT,
                    "{\"seconds\":%f,\"total_records\":%d,\"records_per_second\":%f,\"latency_p50_ms\":%f,"
                            + "\"latency_p99_ms\":%f,\"server_cpu_us_per_record\":%f,\"client_cores\":%f,\"failed\":%d}",
                    nanos / SECOND,
                    totalRecords / applications,
                    records * (SECOND / nanos) / applications,
                    percentileMs(50),
                    percentileMs(99),
                    serverNanos / 1e3 / Math.max(records / applications, 1),
                    clientNanos / nanos,
                    failed / applications);
        }

        double percentileMs(long percent) {
            long rank = (records + failed) * percent / 100;
            for (int bucket = 0; bucket < latencies.length; bucket++) {
                rank -= latencies[bucket];
                if (rank < 0) {
                    return bucket * BUCKET_NANOS / 1e6;
                }
            }
            return 0;
        }

        static long cpuNanos(String pids) {
            long sum = 0;
            for (String pid : pids.split(",")) {
                ProcessHandle process = ProcessHandle.of(Long.parseLong(pid)).orElseThrow();
                sum += process.info().totalCpuDuration().orElseThrow().toNanos();
            }
            return sum;
        }
    }
}
