import assert from 'node:assert/strict';
import { AsyncLocalStorage } from 'node:async_hooks';
import { test } from 'node:test';
import { setImmediate, setTimeout } from 'node:timers/promises';
import { Client, Producer, Worker } from 'anabranch-client';
import { Streams } from 'anabranch-client/v1/streams';
import { channel, checkpointOf, gate, loggingClient, newStream, node, numbers, read, texts } from './fixture.ts';

test('a signal stops a worker after the current call, and the next run continues there', async () => {
  const worker = new Worker(await newStream(numbers(4)), 'group');
  const seen: string[] = [];
  for (const last of ['1', '3']) {
    const stopping = new AbortController();
    await worker.run(async ({ data }) => {
      if (data.toString() === last) stopping.abort();
      seen.push(await setImmediate(data.toString()));
    }, stopping);
    assert.equal(seen.at(-1), last);
  }
  assert.deepEqual(seen, numbers(4));
});

test("the end of a worker's block waits for its checkpoint", async () => {
  const stream = await newStream(['only']);
  const handled = Promise.withResolvers<string>();
  {
    await using worker = new Worker(stream, 'group');
    worker.run(({ sequenceNumber }) => handled.resolve(sequenceNumber));
    await handled.promise;
    await assert.rejects(
      worker.run(() => undefined),
      /already running/,
    );
  }
  assert.equal(await checkpointOf(stream, 'group'), await handled.promise);
});

test("run rejects with the handler's own error, or with the code of a permanent failure", async () => {
  const error = new Error('own');
  const failing = new Worker(await newStream(['only']), 'group', loggingClient()).run(() => Promise.reject(error));
  await assert.rejects(failing, (thrown) => thrown === error);
  await assert.rejects(
    new Worker('missing', 'group').run(() => undefined),
    { code: 'ResourceNotFoundException' },
  );
});

test('a group that starts at a time gets no earlier record', async () => {
  const stream = await newStream(['early']);
  const start = new Date((await read(stream, 1))[0]!.arrival.getTime() + 1);
  await new Producer(stream).put('key', 'late');
  const worker = new Worker(stream, 'group', { start });
  await worker.runBatches((records) => [assert.deepEqual(texts(records), ['late']), worker.stop()]);
});

test('of two workers with one name, one fails', async () => {
  const stream = await newStream();
  await using first = new Worker(stream, 'group', { ...loggingClient(), name: 'same' });
  await using second = new Worker(stream, 'group', { ...loggingClient(), name: 'same' });
  const runs = [first, second].map((worker) => worker.run(() => undefined));
  await assert.rejects(Promise.race(runs), { code: 'DuplicateWorkerName' });
});

test('no call starts while a producer of the handler is full, and the lease lasts meanwhile', async () => {
  const [source, target] = [await newStream(numbers(20)), await newStream()];
  const { endpoint, open } = await gate();
  const producer = new Producer(target, { ...loggingClient(endpoint), bufferBytes: 2000 });
  const { client, log } = loggingClient();
  const worker = new Worker(source, 'group', { client, leaseTime: 2000 });
  const filled = Promise.withResolvers<void>();
  let calls = 0;
  const running = worker.run(({ data }) => {
    const result = producer.put('key', data);
    if (producer.isFull) filled.resolve();
    if (++calls === 20) worker.stop();
    // The worker does not wait for a put that the handler returns.
    return result;
  });
  await filled.promise;
  await setTimeout(3000);
  assert.deepEqual([calls, await checkpointOf(source, 'group')], [5, undefined]);

  open();
  await running;
  assert.deepEqual([texts(await read(target, 20)), log], [numbers(20), []]);
});

test("a put's catch callback holds the checkpoint, and its own put does too", async () => {
  const source = await newStream(['only']);
  const producer = new Producer(await newStream(), loggingClient());
  const worker = new Worker(source, 'group', loggingClient());
  const running = worker.run(({ data }) => {
    producer.put('', data).catch(async () => {
      await setTimeout(100);
      producer.put('', 'a dead letter that fails too');
    });
    worker.stop();
  });
  await assert.rejects(running, { code: 'ValidationException' });
  assert.equal(await checkpointOf(source, 'group'), undefined);
});

test('a function that the handler has not awaited cannot take the failure of its put', async () => {
  const source = await newStream(['only']);
  const producer = new Producer(await newStream(), loggingClient());
  const running = new Worker(source, 'group', loggingClient()).run(({ data }) => {
    Promise.allSettled([producer.put('', data)]);
  });
  await assert.rejects(running, { code: 'ValidationException' });
  assert.equal(await checkpointOf(source, 'group'), undefined);
});

test('a put after the end of its call ends the worker, and no checkpoint passes it', async () => {
  const source = await newStream(numbers(3));
  await using producer = new Producer(await newStream());
  const running = new Worker(source, 'group', loggingClient()).runBatches((records) => {
    for (const { data } of records) setImmediate().then(() => producer.put('key', data));
  });
  await assert.rejects(running, /after its call had ended/);
  assert.equal(await checkpointOf(source, 'group'), undefined);
});

test("a put from an earlier call's context holds the checkpoint of the running call", async () => {
  const source = await newStream(numbers(2));
  const producer = new Producer(await newStream(), loggingClient());
  let inFirstCall: ReturnType<typeof AsyncLocalStorage.snapshot> | undefined;
  const running = new Worker(source, 'group', loggingClient()).run(async () => {
    if (inFirstCall) return void inFirstCall(() => producer.put('', ''));
    inFirstCall = AsyncLocalStorage.snapshot();
    await producer.put('key', '');
  });
  await assert.rejects(running, { code: 'ValidationException' });
  assert.equal(await checkpointOf(source, 'group'), (await read(source, 1))[0]!.sequenceNumber);
});

test('a logger may put, also about the put of a call that has ended', async () => {
  const lines = new Producer(await newStream());
  const logged = Promise.withResolvers<unknown>();
  const write = (line: string) => logged.resolve(lines.put('key', line));
  const producer = new Producer(await newStream(), { client: new Client({ logger: { warn: write, error: write } }) });
  const worker = new Worker(await newStream(['only']), 'group');
  const running = worker.run(() => producer.put('', '').catch(() => undefined));
  await logged.promise;
  worker.stop();
  await running;
});

test('a generator is no handler', async () => {
  await assert.rejects(
    new Worker('stream', 'group').run(function* () {
      yield;
    }),
    /generator/,
  );
});

test('two workers in one process each answer only for the puts of their own handler', async () => {
  const source = await newStream(numbers(50));
  const producer = new Producer(await newStream(), loggingClient());
  const runs = ['', 'key'].map((key) => {
    const worker = new Worker(source, `group-${key}`, loggingClient());
    return worker.run(async ({ data }) => {
      await setTimeout(2);
      if (data.toString() === '25') producer.put(key, data);
      if (data.toString() === '49') worker.stop();
    });
  });
  assert.deepEqual(
    (await Promise.allSettled(runs)).map(({ status }) => status),
    ['rejected', 'fulfilled'],
  );
});

test('stubs connect to the first endpoint that responds, and fail with the code of AWS', async () => {
  const signal = AbortSignal.timeout(50);
  const { endpoint } = await gate();
  await assert.rejects(new Client({ endpoints: endpoint }).connect({ signal }), { name: 'TimeoutError' });
  using second = await new Client({ endpoints: [endpoint, node.endpoint] }).connect();
  const name = await newStream();
  await assert.rejects(second.stub(Streams).createStream({ name, shardCount: 1 }), { code: 'ResourceInUseException' });
  second.close();
  await assert.rejects(second.stub(Streams).listStreams({}), { code: 'Canceled' });
  assert.ok(await channel.stub(Streams).listStreams({}));
});
