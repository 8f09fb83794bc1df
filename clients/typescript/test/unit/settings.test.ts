import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import { Signer } from '../../src/credentials.ts';
import { Client, Producer, Worker } from '../../src/index.ts';
import { WorkerSettings } from '../../src/worker-settings.ts';

for (const name of Object.keys(process.env)) if (/^(AWS|ANABRANCH)_/.test(name)) delete process.env[name];

// Programs rely on these values. A change needs a required action in the changelog.
test('the released defaults stay', (context) => {
  const warn = context.mock.method(console, 'warn', () => undefined);
  const { client, request, maxCallMs, maxWaitMs, unpackAggregates } = new WorkerSettings('stream', 'group', {});
  assert.deepEqual(client.endpoints.map(String), ['http://127.0.0.1:4567/']);
  client.logger.warn('line');
  assert.deepEqual([client.alwaysSign, warn.mock.calls[0]?.arguments], [true, ['line']]);
  assert.deepEqual([request.maxRecords, request.leaseTime, request.start?.at.case], [500, undefined, 'oldest']);
  assert.deepEqual([maxCallMs, maxWaitMs, unpackAggregates], [300_000, 0, true]);
});

test('an invalid setting throws at once, and is named', () => {
  assert.throws(() => new Client({ endpoints: [] }), /must be a URL/);
  assert.throws(() => new Client({ endpoints: 'http://node:99999' }), /must be a URL/);
  assert.throws(() => new Producer('stream', { linger: NaN }), /linger/);
  assert.throws(() => new Worker('stream', 'group', { leaseTime: 10 }), /leaseTime must be a number from 1000/);
  assert.throws(() => new Worker('stream', 'group', { start: 'LATEST' as 'latest' }), /start/);
});

test('a provider runs again only after a failure or near the expiration', async () => {
  const lifetimes = [undefined, 0, 3_600_000];
  const signer = new Signer('us-east-1', () => {
    const lifetime = lifetimes.shift();
    if (lifetime === undefined) throw new Error('unreachable');
    return { accessKeyId: `key-${lifetime}`, secretAccessKey: 'secret', expiration: new Date(Date.now() + lifetime) };
  });
  const usedKey = async () => /Credential=(.*?)\//.exec((await signer.headers('host', '/', false)).authorization!)?.[1];
  await assert.rejects(usedKey(), { status: 'Unavailable', message: /credentials function failed.*unreachable/ });
  assert.deepEqual([await usedKey(), await usedKey(), await usedKey()], ['key-0', 'key-3600000', 'key-3600000']);
});

test('a misplaced option is rejected, because the default could be another cluster', () => {
  const endpoints = 'http://127.0.0.1:1';
  for (const [create, message] of [
    [() => new Client({ endpoint: endpoints } as never), /no option 'endpoint'.*endpoints/],
    [() => new Client(endpoints as never), /no option 'http/],
    [() => new Client({ credentials: { AccessKeyId: 'key' } as never }), /accessKeyId/],
    [() => new Producer('stream', { endpoints } as never), /no option 'endpoints'/],
    [() => new Producer('stream', new Client() as never), /no option/],
    [() => new Producer('stream', { client: { endpoints } as never }), /must be a Client/],
    [() => new Worker('stream', 'group', { signal: undefined } as never), /no option 'signal'/],
  ] as const) {
    assert.throws(create, message);
  }
});

test('the result of a slow credentials function is kept', async (context) => {
  let calls = 0;
  const signer = new Signer('us-east-1', () => {
    calls++;
    // A jump of the wall clock counts as time that has passed.
    const later = Date.now() + 15_000;
    return setImmediate().then(() => {
      context.mock.method(Date, 'now', () => later);
      return { accessKeyId: 'key', secretAccessKey: 'secret' };
    });
  });
  await signer.headers('host', '/', true);
  await signer.headers('host', '/', true);
  assert.equal(calls, 1);
});
