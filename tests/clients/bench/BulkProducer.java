// The KPL side of bench_clients.py: BulkProducer TLS_ENDPOINT STREAM FILE
//
// It puts each line `{"key":"KEY",...`, prints "done", and stays alive until stdin closes, so that it can be measured.

import java.net.URI;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayDeque;
import java.util.Objects;
import java.util.concurrent.Future;
import software.amazon.awssdk.auth.credentials.EnvironmentVariableCredentialsProvider;
import software.amazon.kinesis.producer.KinesisProducer;
import software.amazon.kinesis.producer.KinesisProducerConfiguration;

public class BulkProducer {
    /** KPL has no backpressure. Without this bound its memory would grow with the file. */
    static final int OUTSTANDING_MAX = 20_000;
    static final int KEY_START = "{\"key\":\"".length();

    public static void main(String[] args) throws Exception {
        var endpoint = URI.create(args[0]);
        var producer = new KinesisProducer(new KinesisProducerConfiguration()
                // Without a region, KPL calls the EC2 instance metadata address.
                .setRegion(Objects.requireNonNull(System.getenv("AWS_REGION")))
                .setCredentialsProvider(EnvironmentVariableCredentialsProvider.create())
                .setKinesisEndpoint(endpoint.getHost()).setKinesisPort(endpoint.getPort())
                .setCloudwatchEndpoint(endpoint.getHost()).setCloudwatchPort(endpoint.getPort())
                .setStsEndpoint(endpoint.getHost()).setStsPort(endpoint.getPort())
                .setVerifyCertificate(false)
                .setMetricsLevel("none")
                .setRateLimit(1_000_000));
        try (var input = Files.newBufferedReader(Path.of(args[2]))) {
            var outstanding = new ArrayDeque<Future<?>>();
            // KPL aggregates only after it has listed the shards, so the first record goes alone.
            var bound = 1;
            for (String line; (line = input.readLine()) != null; bound = OUTSTANDING_MAX) {
                var key = line.substring(KEY_START, line.indexOf('"', KEY_START));
                outstanding.add(producer.addUserRecord(args[1], key, ByteBuffer.wrap(line.getBytes(StandardCharsets.UTF_8))));
                if (outstanding.size() >= bound) {
                    outstanding.remove().get();
                }
            }
            for (var result : outstanding) {
                result.get();
            }
            System.out.println("done");
            System.in.read();
        } finally {
            producer.destroy();
        }
    }
}
