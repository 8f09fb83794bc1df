// Puts each input line `KEY DATA` with the Kinesis Producer Library, which aggregates small records.
//
//     mvn -q compile
//     AWS_EC2_METADATA_DISABLED=true java -cp 'target/classes:target/dependency/*' Producer TLS_ENDPOINT STREAM
//
// It reads AWS_REGION, AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY. KPL always uses TLS. For a node with a self-signed
// certificate, set AWS_CA_BUNDLE to the file tls/self-signed.crt in its data directory.

import java.net.URI;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.Objects;
import java.util.Scanner;
import java.util.concurrent.Future;
import software.amazon.awssdk.auth.credentials.EnvironmentVariableCredentialsProvider;
import software.amazon.kinesis.producer.KinesisProducer;
import software.amazon.kinesis.producer.KinesisProducerConfiguration;
import software.amazon.kinesis.producer.UserRecordResult;

public class Producer {
    public static void main(String[] args) throws Exception {
        if (args.length != 2) {
            System.err.println("usage: Producer TLS_ENDPOINT STREAM");
            System.exit(2);
        }
        System.setProperty("aws.disableEc2Metadata", "true");
        System.setProperty("com.amazonaws.sdk.disableEc2Metadata", "true");

        var endpoint = URI.create(args[0]);
        var config = new KinesisProducerConfiguration()
                // Without a region, KPL calls the EC2 instance metadata address.
                .setRegion(Objects.requireNonNull(System.getenv("AWS_REGION"), "AWS_REGION is not set"))
                .setCredentialsProvider(EnvironmentVariableCredentialsProvider.create())
                .setKinesisEndpoint(endpoint.getHost()).setKinesisPort(endpoint.getPort())
                .setCloudwatchEndpoint(endpoint.getHost()).setCloudwatchPort(endpoint.getPort())
                .setStsEndpoint(endpoint.getHost()).setStsPort(endpoint.getPort())
                .setCaCertFile(Objects.requireNonNullElse(System.getenv("AWS_CA_BUNDLE"), ""))
                .setMetricsUploadDelay(1000);

        var producer = new KinesisProducer(config);
        try {
            var results = new ArrayList<Future<UserRecordResult>>();
            for (var input = new Scanner(System.in, StandardCharsets.UTF_8); input.hasNext(); ) {
                var key = input.next();
                var data = StandardCharsets.UTF_8.encode(input.nextLine().strip());
                results.add(producer.addUserRecord(args[1], key, data));
            }
            for (var result : results) {
                result.get();
            }
            System.out.println("put " + results.size() + " records");
        } finally {
            producer.destroy();
        }
    }
}
