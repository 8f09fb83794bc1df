// A KCL 3 worker with fan-out, whose processor has a cost for each call and for each record.
//
//     CostlyConsumer STREAM APPLICATION WORKER CALL_MILLIS RECORD_MILLIS
//
// It prints a line for each record: its partition key, the first word of its data, the worker, and the time of the
// call. At the end of its input it hands its leases over and exits.
//
// With -Dpolling=true it polls. -DproductionLeases=true changes only the timing that the manual names.
// With -DprintCheckpoints=true it prints `checkpoint` and the start of the record's data for each one that is stored.

import java.nio.charset.StandardCharsets;
import java.util.Scanner;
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
import software.amazon.kinesis.lifecycle.events.ProcessRecordsInput;
import software.amazon.kinesis.metrics.NullMetricsFactory;
import software.amazon.kinesis.processor.SingleStreamTracker;
import software.amazon.kinesis.retrieval.polling.PollingConfig;

public class CostlyConsumer extends Consumer {
    final String worker;
    final long callMillis;
    final long recordMillis;

    CostlyConsumer(String[] args) {
        worker = args[2];
        callMillis = Long.parseLong(args[3]);
        recordMillis = Long.parseLong(args[4]);
    }

    public static void main(String[] args) {
        var kinesis = connect(KinesisClientUtil.adjustKinesisClientBuilder(KinesisAsyncClient.builder()));
        var dynamoDb = connect(DynamoDbAsyncClient.builder());
        var cloudWatch = connect(CloudWatchAsyncClient.builder());
        var oldest = InitialPositionInStreamExtended.newInitialPosition(InitialPositionInStream.TRIM_HORIZON);
        var stream = new SingleStreamTracker(args[0], oldest);
        var configs = new ConfigsBuilder(
                stream, args[1], kinesis, dynamoDb, cloudWatch, args[2], () -> new CostlyConsumer(args));

        var leases = configs.leaseManagementConfig();
        // Without this line, KCL 3 calls the EC2 instance metadata address.
        leases.workerUtilizationAwareAssignmentConfig().disableWorkerMetrics(true);
        // Retrieval keeps its defaults. These settings only assign leases sooner.
        if (Boolean.getBoolean("productionLeases")) {
            leases.leaseAssignmentIntervalMillis(5000L);
        } else {
            leases.shardSyncIntervalMillis(2000).leaseAssignmentIntervalMillis(2000L);
            leases.dynamoDbLockBasedLeaderLeaseDurationInMillis(20_000);
            leases.dynamoDbLockBasedLeaderHeartbeatPeriodInMillis(3000);
        }
        var coordinator = configs.coordinatorConfig().parentShardPollIntervalMillis(500);
        var metrics = configs.metricsConfig().metricsFactory(new NullMetricsFactory());
        var retrieval = configs.retrievalConfig();
        if (Boolean.getBoolean("polling")) {
            retrieval.retrievalSpecificConfig(new PollingConfig(args[0], kinesis));
        }

        var scheduler = new Scheduler(configs.checkpointConfig(), coordinator, leases, configs.lifecycleConfig(),
                metrics, configs.processorConfig(), retrieval);
        new Thread(scheduler).start();
        new Scanner(System.in).hasNext();
        scheduler.startGracefulShutdown().join();
        System.exit(0);
    }

    @Override
    public void processRecords(ProcessRecordsInput input) {
        long began = System.currentTimeMillis();
        var lines = new StringBuilder();
        var word = "";
        for (var record : input.records()) {
            word = StandardCharsets.UTF_8.decode(record.data()).toString().split(" ", 2)[0];
            lines.append(record.partitionKey() + " " + word + " " + worker + " " + began + "\n");
        }
        var bytes = lines.toString().getBytes(StandardCharsets.UTF_8);
        System.out.write(bytes, 0, bytes.length);
        System.out.flush();
        if (Boolean.getBoolean("printCheckpoints")) {
            checkpointAndPrint(input, word);
        } else {
            checkpoint(input.checkpointer());
        }

        long cost = callMillis + recordMillis * input.records().size();
        try {
            Thread.sleep(Math.max(0, began + cost - System.currentTimeMillis()));
        } catch (InterruptedException interrupted) {
            Thread.currentThread().interrupt();
        }
    }

    static void checkpointAndPrint(ProcessRecordsInput input, String data) {
        try {
            input.checkpointer().checkpoint();
            System.out.println("checkpoint " + data.substring(0, Math.min(data.length(), 100)));
        } catch (ShutdownException | InvalidStateException error) {
            System.err.println("cannot checkpoint: " + error);
        }
    }
}
