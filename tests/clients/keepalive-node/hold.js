// The Node.js client of test_grpc_keepalive.py.
const grpc = require("@grpc/grpc-js");

const [address, method, request, count, ...headers] = process.argv.slice(2);
const metadata = new grpc.Metadata();
for (let at = 0; at < headers.length; at += 2) metadata.set(headers[at], headers[at + 1]);

const keepalive = { "grpc.keepalive_time_ms": 10_000, "grpc.keepalive_timeout_ms": 5_000 };
const client = new grpc.Client(address, grpc.credentials.createInsecure(), keepalive);
const same = (bytes) => bytes;
let received = 0;
client.makeServerStreamRequest(method, same, same, Buffer.from(request, "hex"), metadata).on("data", () => {
  if (++received === Number(count)) process.stdout.write("open\n", () => process.exit());
});
