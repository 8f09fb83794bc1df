// `node retries.js STREAM FILE` writes the records 0, 1, 2… until FILE exists, and prints their sequence numbers. Only
// the SDK retries. With a third argument, the calls share a connection instead of opening one each.
import { existsSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { KinesisClient, PutRecordCommand, PutRecordsCommand } from "@aws-sdk/client-kinesis";

const [StreamName, stop, shared] = process.argv.slice(2);
const BATCH = 20;

const kinesis = new KinesisClient(shared ? { requestHandler: { disableConcurrentStreams: false } } : {});
const entry = (n) => ({ PartitionKey: `key-${n % 40}`, Data: Buffer.from(JSON.stringify({ n })) });

for (let n = 0; !existsSync(stop); n += BATCH) {
  const [one, ...Records] = Array.from({ length: BATCH }, (_, nth) => entry(n + nth));
  console.log((await kinesis.send(new PutRecordCommand({ StreamName, ...one }))).SequenceNumber);
  const response = await kinesis.send(new PutRecordsCommand({ StreamName, Records }));
  response.Records.forEach((result) => console.log(result.SequenceNumber ?? result.ErrorCode));
  await sleep(50);
}
kinesis.destroy();
