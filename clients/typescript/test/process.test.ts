import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { test } from 'node:test';
import { newStream, numbers, read, texts } from './fixture.ts';

/** Runs a script that has a `producer`. The limit is below the 15 s for which an idle Produce call stays open. */
function run(stream: string, script: string) {
  const start = `const { Producer } = require('anabranch-client'); const producer = new Producer('${stream}');`;
  const options = { cwd: import.meta.dirname, encoding: 'utf8', timeout: 12_000 } as const;
  return spawnSync(
    process.execPath,
    ['--input-type=commonjs', '-e', `${start} (async () => { ${script} })()`],
    options,
  );
}

test('a script that never closes its producer stores everything, and ends', async () => {
  const stream = await newStream();
  const { status, stderr } = run(stream, "for (let n = 0; n < 30000; n++) producer.put('key', String(n))");
  assert.deepEqual([status, stderr], [0, '']);
  assert.deepEqual(texts(await read(stream, 30_000)), numbers(30_000));
});

test('a failure that nobody has taken fails the process, after its other records are stored', async () => {
  const stream = await newStream();
  const { status, stderr } = run(
    stream,
    "producer.put('', ''); await producer.put('key', '0'); producer.put('key', '1')",
  );
  assert.equal(status, 1);
  assert.match(stderr, /ValidationException[^]*has ignored failed records/);
  assert.deepEqual(texts(await read(stream, 2)), numbers(2));
});

for (const taking of ['failed.catch(() => {})', 'producer.flush()', 'producer.close()']) {
  test(`a failure that ${taking} takes afterwards does not fail the process`, async () => {
    const script = `const failed = producer.put('', ''); await producer.put('k', ''); await ${taking}.catch(() => {})`;
    const { status, stderr } = run(await newStream(), script);
    assert.equal(status, 0);
    assert.match(stderr, /^records for .* have failed: 1, .*\n$/);
  });
}

test('an exit with buffered records is a failure', async () => {
  const { status, stderr } = run(await newStream(), "producer.put('key', ''); process.exit(0)");
  assert.equal(status, 1);
  assert.match(stderr, /have no result at the exit: 1/);
});

test('a put in an exit listener is a failure', async () => {
  const { status, stderr } = run(await newStream(), "process.on('exit', () => producer.put('key', ''))");
  assert.notEqual(status, 0);
  assert.match(stderr, /listener cannot send a record/);
});
