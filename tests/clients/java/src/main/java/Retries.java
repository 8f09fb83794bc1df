// `java Retries STREAM,FILE` writes the records 0, 1, 2… until FILE exists, and prints their sequence numbers. Only the
// SDK retries. PutRecord uses the blocking client over HTTP/1.1, and PutRecords uses Netty over HTTP/2.

import java.nio.file.Files;
import java.nio.file.Path;
import java.util.stream.IntStream;
import software.amazon.awssdk.core.SdkBytes;
import software.amazon.awssdk.services.kinesis.KinesisAsyncClient;
import software.amazon.awssdk.services.kinesis.KinesisClient;
import software.amazon.awssdk.services.kinesis.model.PutRecordsRequestEntry;

public class Retries {
    static final int BATCH = 20;

    public static void main(String[] arguments) throws Exception {
        var words = arguments[0].split(",", 2);
        try (var kinesis = KinesisClient.create(); var async = KinesisAsyncClient.create()) {
            for (int n = 0; !Files.exists(Path.of(words[1])); n += BATCH) {
                var one = entry(n);
                var stored = kinesis.putRecord(
                        r -> r.streamName(words[0]).partitionKey(one.partitionKey()).data(one.data()));
                System.out.println(stored.sequenceNumber());
                var many = IntStream.range(n + 1, n + BATCH).mapToObj(Retries::entry).toList();
                var response = async.putRecords(r -> r.streamName(words[0]).records(many)).join();
                for (var result : response.records()) {
                    System.out.println(result.errorCode() == null ? result.sequenceNumber() : result.errorCode());
                }
                Thread.sleep(50);
            }
        }
    }

    static PutRecordsRequestEntry entry(int n) {
        var data = SdkBytes.fromUtf8String("{\"n\":" + n + "}");
        return PutRecordsRequestEntry.builder().partitionKey("key-" + n % 40).data(data).build();
    }
}
