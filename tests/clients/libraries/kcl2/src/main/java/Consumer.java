// The program of examples/kcl for KCL 2.x, with enhanced fan-out.

import java.net.URI;
import java.nio.charset.StandardCharsets;
import software.amazon.awssdk.auth.credentials.EnvironmentVariableCredentialsProvider;
import software.amazon.awssdk.awscore.client.builder.AwsClientBuilder;
import software.amazon.awssdk.regions.Region;
import software.amazon.awssdk.services.cloudwatch.CloudWatchAsyncClient;
import software.amazon.awssdk.services.dynamodb.DynamoDbAsyncClient;
import software.amazon.awssdk.services.kinesis.KinesisAsyncClient;
import software.amazon.kinesis.common.*;
import software.amazon.kinesis.coordinator.Scheduler;
import software.amazon.kinesis.lifecycle.events.*;
import software.amazon.kinesis.processor.ShardRecordProcessor;
import software.amazon.kinesis.processor.SingleStreamTracker;

public class Consumer implements ShardRecordProcessor {
    public static void main(String[] args) {
        var oldest = InitialPositionInStreamExtended.newInitialPosition(InitialPositionInStream.TRIM_HORIZON);
        var configs = new ConfigsBuilder(new SingleStreamTracker(args[0], oldest), args[1],
                connect(KinesisClientUtil.adjustKinesisClientBuilder(KinesisAsyncClient.builder())),
                connect(DynamoDbAsyncClient.builder()), connect(CloudWatchAsyncClient.builder()), args[2], Consumer::new);
        new Scheduler(configs.checkpointConfig(), configs.coordinatorConfig().parentShardPollIntervalMillis(500),
                configs.leaseManagementConfig().failoverTimeMillis(3000), configs.lifecycleConfig(),
                configs.metricsConfig(), configs.processorConfig(), configs.retrievalConfig()).run();
    }

    static <B extends AwsClientBuilder<B, C>, C> C connect(B builder) {
        return builder.endpointOverride(URI.create(System.getenv("AWS_ENDPOINT_URL")))
                .region(Region.of(System.getenv("AWS_REGION")))
                .credentialsProvider(EnvironmentVariableCredentialsProvider.create())
                .build();
    }

    public void processRecords(ProcessRecordsInput input) {
        for (var record : input.records()) {
            System.out.println(record.partitionKey() + " " + StandardCharsets.UTF_8.decode(record.data()));
        }
        try {
            input.checkpointer().checkpoint();
        } catch (Exception error) {
            error.printStackTrace();
        }
    }

    public void initialize(InitializationInput input) {}

    public void leaseLost(LeaseLostInput input) {}

    public void shardEnded(ShardEndedInput input) {}

    public void shutdownRequested(ShutdownRequestedInput input) {}
}
