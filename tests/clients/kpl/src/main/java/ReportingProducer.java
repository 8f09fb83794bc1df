// Puts each input line under its first word with KPL, and prints `flushed` or `failed MESSAGE` for each.
//
//     ReportingProducer TLS_ENDPOINT STREAM
//
// It has the settings of docs/guides/clients.md.

import java.net.URI;
import java.nio.charset.StandardCharsets;
import java.util.Scanner;
import java.util.concurrent.ExecutionException;
import software.amazon.awssdk.auth.credentials.EnvironmentVariableCredentialsProvider;
import software.amazon.kinesis.producer.KinesisProducer;
import software.amazon.kinesis.producer.KinesisProducerConfiguration;

public class ReportingProducer {
    public static void main(String[] args) {
        var endpoint = URI.create(args[0]);
        var config = new KinesisProducerConfiguration()
                // Without a region, KPL calls the EC2 instance metadata address.
                .setRegion(System.getenv("AWS_REGION"))
                .setCredentialsProvider(EnvironmentVariableCredentialsProvider.create())
                .setKinesisEndpoint(endpoint.getHost()).setKinesisPort(endpoint.getPort())
                .setCloudwatchEndpoint(endpoint.getHost()).setCloudwatchPort(endpoint.getPort())
                .setStsEndpoint(endpoint.getHost()).setStsPort(endpoint.getPort())
                .setVerifyCertificate(false)
                .setRecordTtl(120_000);

        var producer = new KinesisProducer(config);
        for (var input = new Scanner(System.in, StandardCharsets.UTF_8); input.hasNextLine(); ) {
            var line = input.nextLine();
            var result = producer.addUserRecord(args[1], line.split(" ", 2)[0], StandardCharsets.UTF_8.encode(line));
            result.addListener(() -> {
                try {
                    result.get();
                    System.out.println("flushed");
                } catch (ExecutionException | InterruptedException error) {
                    System.out.println("failed " + error);
                }
            }, Runnable::run);
        }
        producer.destroy();
    }
}
