import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import net, { type AddressInfo } from 'node:net';
import { after } from 'node:test';
import { Client, Producer, type StreamRecord, Worker } from 'anabranch-client';
import { startNode } from 'anabranch-client/testing';
import { ConsumerGroups } from 'anabranch-client/v1/consumer_groups';
import { Streams } from 'anabranch-client/v1/streams';

export const node = await startNode();
export const channel = await node.client.connect();
after(() => node.stop());

export const numbers = (count: number): string[] => Array.from({ length: count }, (_, number) => String(number));
export const texts = (records: StreamRecord[]): string[] => records.map(({ data }) => data.toString());

/** A stream with a record for each text. */
export async function newStream(data: string[] = [], shardCount = 1): Promise<string> {
  const name = randomUUID();
  await channel.stub(Streams).createStream({ name, shardCount });
  await using producer = new Producer(name);
  for (const text of data) producer.put('key', text);
  return name;
}

/** The first records, for a new group. */
export async function read(stream: string, count: number): Promise<StreamRecord[]> {
  const records: StreamRecord[] = [];
  const worker = new Worker(stream, randomUUID());
  await worker.run((record) => records.push(record) === count && worker.stop());
  return records;
}

export async function checkpointOf(stream: string, name: string): Promise<string | undefined> {
  const group = { stream: { by: { case: 'name', value: stream } }, name } as const;
  return (await channel.stub(ConsumerGroups).describeConsumerGroup({ group })).shards[0]?.checkpoint?.sequenceNumber;
}

/** The result also serves as options, so its `log` is not enumerable. */
export function loggingClient(endpoints = node.endpoint): { client: Client; log: string[] } {
  const log: string[] = [];
  const write = (line: string) => log.push(line);
  const client = new Client({ endpoints, logger: { warn: write, error: write } });
  return Object.defineProperty({ client, log }, 'log', { enumerable: false });
}

/** A proxy for the node, which withholds the responses until `open`. */
export async function gate(): Promise<{ endpoint: string; open: () => void }> {
  const opened = Promise.withResolvers<void>();
  const server = net.createServer((socket) => {
    const upstream = net.connect(Number(new URL(node.endpoint).port), '127.0.0.1');
    socket.pipe(upstream);
    opened.promise.then(() => upstream.pipe(socket));
    for (const end of [socket, upstream]) end.unref().on('error', () => [socket.destroy(), upstream.destroy()]);
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  return { endpoint: `http://127.0.0.1:${(server.unref().address() as AddressInfo).port}`, open: opened.resolve };
}
