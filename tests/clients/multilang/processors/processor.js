// An aws-kcl processor that appends each record to the file that its argument names, and finishes its shard.

const fs = require("node:fs");
const kcl = require("aws-kcl");

const ignore = (_event, done) => done();
const checkpoint = ({ checkpointer }, done) => checkpointer.checkpoint(() => done());

kcl({
  processRecords({ records, checkpointer }, done) {
    const lines = records.map((record) => `${record.partitionKey} ${Buffer.from(record.data, "base64")}\n`);
    fs.appendFileSync(process.argv[2], lines.join(""));
    checkpointer.checkpoint(records.at(-1).sequenceNumber, () => done());
  },
  initialize: ignore,
  leaseLost: ignore,
  shardEnded: checkpoint,
  shutdownRequested: checkpoint,
}).run();
