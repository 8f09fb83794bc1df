// The program of examples/kcl for KCL 1.x, which polls and uses the AWS SDK for Java v1.

import com.amazonaws.auth.EnvironmentVariableCredentialsProvider;
import com.amazonaws.client.builder.AwsClientBuilder;
import com.amazonaws.services.cloudwatch.AmazonCloudWatchClientBuilder;
import com.amazonaws.services.dynamodbv2.AmazonDynamoDBClientBuilder;
import com.amazonaws.services.kinesis.AmazonKinesisClientBuilder;
import com.amazonaws.services.kinesis.clientlibrary.interfaces.v2.IRecordProcessor;
import com.amazonaws.services.kinesis.clientlibrary.interfaces.v2.IRecordProcessorFactory;
import com.amazonaws.services.kinesis.clientlibrary.lib.worker.*;
import com.amazonaws.services.kinesis.clientlibrary.types.*;
import java.nio.charset.StandardCharsets;

public class Consumer implements IRecordProcessor {
    public static void main(String[] args) {
        var config = new KinesisClientLibConfiguration(args[1], args[0], new EnvironmentVariableCredentialsProvider(), args[2])
                .withInitialPositionInStream(InitialPositionInStream.TRIM_HORIZON)
                .withParentShardPollIntervalMillis(500)
                .withFailoverTimeMillis(3000);
        new Worker.Builder()
                .config(config)
                .recordProcessorFactory((IRecordProcessorFactory) Consumer::new)
                .kinesisClient(connect(AmazonKinesisClientBuilder.standard()))
                .dynamoDBClient(connect(AmazonDynamoDBClientBuilder.standard()))
                .cloudWatchClient(connect(AmazonCloudWatchClientBuilder.standard()))
                .build()
                .run();
    }

    static <B extends AwsClientBuilder<B, C>, C> C connect(B builder) {
        var endpoint = new AwsClientBuilder.EndpointConfiguration(System.getenv("AWS_ENDPOINT_URL"), System.getenv("AWS_REGION"));
        return builder.withEndpointConfiguration(endpoint).withCredentials(new EnvironmentVariableCredentialsProvider()).build();
    }

    public void processRecords(ProcessRecordsInput input) {
        for (var record : input.getRecords()) {
            System.out.println(record.getPartitionKey() + " " + StandardCharsets.UTF_8.decode(record.getData()));
        }
        try {
            input.getCheckpointer().checkpoint();
        } catch (Exception error) {
            error.printStackTrace();
        }
    }

    public void initialize(InitializationInput input) {}

    public void shutdown(ShutdownInput input) {}
}
