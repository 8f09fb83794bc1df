// A worker of a KCL 3 application. It prints each record and checkpoints after each batch.
//
//     mvn -q compile
//     AWS_EC2_METADATA_DISABLED=true java -cp 'target/classes:target/dependency/*' Consumer STREAM APPLICATION WORKER [polling]
//
// It reads AWS_ENDPOINT_URL, AWS_REGION, AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.

import java.net.URI;
import java.nio.charset.StandardCharsets;
import java.util.Objects;
import software.amazon.awssdk.auth.credentials.EnvironmentVariableCredentialsProvider;
import software.amazon.awssdk.awscore.client.builder.AwsClientBuilder;
import software.amazon.awssdk.regions.Region;
import software.amazon.awssdk.services.cloudwatch.CloudWatchAsyncClient;
import software.amazon.awssdk.services.dynamodb.DynamoDbAsyncClient;
import software.amazon.awssdk.services.kinesis.KinesisAsyncClient;
import software.amazon.kinesis.common.ConfigsBuilder;
import software.amazon.kinesis.common.InitialPositionInStream;
import software.amazon.kinesis.common.InitialPositionInStreamExtended;
import software.amazon.kinesis.common.KinesisClientUtil;
import software.amazon.kinesis.coordinator.Scheduler;
import software.amazon.kinesis.exceptions.InvalidStateException;
import software.amazon.kinesis.exceptions.ShutdownException;
import software.amazon.kinesis.lifecycle.events.InitializationInput;
import software.amazon.kinesis.lifecycle.events.LeaseLostInput;
import software.amazon.kinesis.lifecycle.events.ProcessRecordsInput;
import software.amazon.kinesis.lifecycle.events.ShardEndedInput;
import software.amazon.kinesis.lifecycle.events.ShutdownRequestedInput;
import software.amazon.kinesis.processor.RecordProcessorCheckpointer;
import software.amazon.kinesis.processor.ShardRecordProcessor;
import software.amazon.kinesis.processor.SingleStreamTracker;
import software.amazon.kinesis.retrieval.polling.PollingConfig;

public class Consumer implements ShardRecordProcessor {
    public static void main(String[] args) {
        if (args.length < 3) {
            System.err.println("usage: Consumer STREAM APPLICATION WORKER [polling]");
            System.exit(2);
        }
        System.setProperty("aws.disableEc2Metadata", "true");
        System.setProperty("com.amazonaws.sdk.disableEc2Metadata", "true");

        var kinesis = connect(KinesisClientUtil.adjustKinesisClientBuilder(KinesisAsyncClient.builder()));
        var dynamoDb = connect(DynamoDbAsyncClient.builder());
        var cloudWatch = connect(CloudWatchAsyncClient.builder());
        var oldest = InitialPositionInStreamExtended.newInitialPosition(InitialPositionInStream.TRIM_HORIZON);
        var stream = new SingleStreamTracker(args[0], oldest);
        var configs = new ConfigsBuilder(stream, args[1], kinesis, dynamoDb, cloudWatch, args[2], Consumer::new);

        var leases = configs.leaseManagementConfig();
        // KCL 3 ignores the SDK's metadata switches. Without this line it calls the EC2 instance metadata address.
        leases.workerUtilizationAwareAssignmentConfig().disableWorkerMetrics(true);
        // Prevents duplicates of KPL's records after a split.
        leases.listShardsCacheAllowedAgeInSeconds(0);

        // Short timings for development. They cost more calls, and a worker that pauses for 3 s loses its leases.
        if (!Boolean.getBoolean("defaultLeases")) {
            leases.shardSyncIntervalMillis(500).failoverTimeMillis(3000).leaseAssignmentIntervalMillis(1000L);
            leases.dynamoDbLockBasedLeaderLeaseDurationInMillis(6000);
            leases.dynamoDbLockBasedLeaderHeartbeatPeriodInMillis(1500);
        }
        var coordinator = configs.coordinatorConfig()
                .parentShardPollIntervalMillis(500)
                .shardConsumerDispatchPollIntervalMillis(250);

        var retrieval = configs.retrievalConfig();
        if (args.length > 3 && args[3].equals("polling")) {
            retrieval.retrievalSpecificConfig(new PollingConfig(args[0], kinesis));
        }
        new Scheduler(configs.checkpointConfig(), coordinator, leases, configs.lifecycleConfig(),
                configs.metricsConfig(), configs.processorConfig(), retrieval).run();
    }

    /** All three services have the same endpoint. */
    static <B extends AwsClientBuilder<B, C>, C> C connect(B builder) {
        return builder.endpointOverride(URI.create(variable("AWS_ENDPOINT_URL")))
                .region(Region.of(variable("AWS_REGION")))
                .credentialsProvider(EnvironmentVariableCredentialsProvider.create())
                .build();
    }

    static String variable(String name) {
        return Objects.requireNonNull(System.getenv(name), name + " is not set");
    }

    @Override
    public void initialize(InitializationInput input) {}

    @Override
    public void processRecords(ProcessRecordsInput input) {
        for (var record : input.records()) {
            System.out.println(record.partitionKey() + " " + StandardCharsets.UTF_8.decode(record.data()));
        }
        checkpoint(input.checkpointer());
    }

    @Override
    public void leaseLost(LeaseLostInput input) {}

    /** The shard's children start only after this checkpoint. */
    @Override
    public void shardEnded(ShardEndedInput input) {
        checkpoint(input.checkpointer());
    }

    @Override
    public void shutdownRequested(ShutdownRequestedInput input) {
        checkpoint(input.checkpointer());
    }

    static void checkpoint(RecordProcessorCheckpointer checkpointer) {
        try {
            checkpointer.checkpoint();
        } catch (ShutdownException | InvalidStateException error) {
            System.err.println("cannot checkpoint, so the next owner repeats these records: " + error);
        }
    }
}
