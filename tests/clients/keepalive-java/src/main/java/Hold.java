import io.grpc.CallOptions;
import io.grpc.ManagedChannelBuilder;
import io.grpc.Metadata;
import io.grpc.MethodDescriptor;
import io.grpc.stub.ClientCalls;
import io.grpc.stub.MetadataUtils;
import java.io.ByteArrayInputStream;
import java.io.InputStream;
import java.util.HexFormat;
import java.util.concurrent.TimeUnit;

/** The Java client of test_grpc_keepalive.py. It sends hex as bytes, and ignores the content of responses. */
public class Hold implements MethodDescriptor.Marshaller<String> {
    public InputStream stream(String hex) {
        return new ByteArrayInputStream(HexFormat.of().parseHex(hex));
    }

    public String parse(InputStream response) {
        return "";
    }

    public static void main(String[] args) {
        var metadata = new Metadata();
        for (int at = 4; at < args.length; at += 2) {
            metadata.put(Metadata.Key.of(args[at], Metadata.ASCII_STRING_MARSHALLER), args[at + 1]);
        }
        var channel = ManagedChannelBuilder.forTarget(args[0])
                .usePlaintext()
                .keepAliveTime(10, TimeUnit.SECONDS)
                .keepAliveTimeout(5, TimeUnit.SECONDS)
                .intercept(MetadataUtils.newAttachHeadersInterceptor(metadata))
                .build();
        var method = MethodDescriptor.newBuilder(new Hold(), new Hold())
                .setType(MethodDescriptor.MethodType.SERVER_STREAMING)
                .setFullMethodName(args[1].substring(1))
                .build();

        var call = ClientCalls.blockingServerStreamingCall(channel, method, CallOptions.DEFAULT, args[2]);
        for (int left = Integer.parseInt(args[3]); left > 0; left--) {
            call.next();
        }
        System.out.println("open");
    }
}
