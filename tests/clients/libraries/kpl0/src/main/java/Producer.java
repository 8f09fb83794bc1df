// The program of examples/kpl for KPL 0.x, which has other packages and calls STS at startup.

import com.amazonaws.auth.EnvironmentVariableCredentialsProvider;
import com.amazonaws.services.kinesis.producer.KinesisProducer;
import com.amazonaws.services.kinesis.producer.KinesisProducerConfiguration;
import com.amazonaws.services.kinesis.producer.UserRecordResult;
import java.net.URI;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.Objects;
import java.util.Scanner;
import java.util.concurrent.Future;

public class Producer {
    public static void main(String[] args) throws Exception {
        var endpoint = URI.create(args[0]);
        var producer = new KinesisProducer(new KinesisProducerConfiguration()
                .setRegion(Objects.requireNonNull(System.getenv("AWS_REGION")))
                .setCredentialsProvider(new EnvironmentVariableCredentialsProvider())
                .setKinesisEndpoint(endpoint.getHost()).setKinesisPort(endpoint.getPort())
                .setCloudwatchEndpoint(endpoint.getHost()).setCloudwatchPort(endpoint.getPort())
                .setStsEndpoint(endpoint.getHost()).setStsPort(endpoint.getPort())
                .setVerifyCertificate(false)
                .setMetricsNamespace("kpl0")
                .setMetricsUploadDelay(1000));
        try {
            var results = new ArrayList<Future<UserRecordResult>>();
            for (var input = new Scanner(System.in); input.hasNext(); ) {
                var key = input.next();
                results.add(producer.addUserRecord(args[1], key, StandardCharsets.UTF_8.encode(input.nextLine().strip())));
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
