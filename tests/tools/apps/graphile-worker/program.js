// graphile-worker: its migrations, then jobs with keys, priorities, a serial queue, retries, a crontab and maintenance.
import assert from 'node:assert/strict';
import {EventEmitter, once} from 'node:events';
import {makeWorkerUtils, run, runOnce} from 'graphile-worker';

const connectionString = process.env.DATABASE_URL;
const utils = await makeWorkerUtils({connectionString});
const query = (text) => utils.withPgClient(async (client) => (await client.query({text, rowMode: 'array'})).rows);
await utils.migrate();

await utils.addJob('mail', {to: 'Ada'}, {jobKey: 'welcome', priority: 2});
await utils.addJob('mail', {to: 'Bob'}, {jobKey: 'welcome', priority: 2});
await utils.addJobs([{identifier: 'mail', payload: {to: 'Cy'}, priority: 1}]);
await query(`SELECT graphile_worker.add_job('mail', json_build_object('to', 'Di'), priority := 3)`);
await utils.addJob('mail', {to: 'Eve'}, {jobKey: 'withdrawn'});
await query(`SELECT graphile_worker.remove_job('withdrawn')`);
await utils.addJob('digest', [1], {jobKey: 'digest'});
assert.deepEqual((await utils.addJob('digest', [2], {jobKey: 'digest'})).payload, [1, 2]);
const broken = await utils.addJob('broken', {}, {maxAttempts: 2});

const sent = [];
const taskList = {
  mail: ({to}) => void sent.push(to),
  digest: () => {},
  broken: () => Promise.reject(new Error('no luck')),
};
await runOnce({connectionString, taskList});
assert.deepEqual(sent, ['Cy', 'Bob', 'Di']);
const waiting = 'SELECT task_identifier, attempts, last_error, run_at > created_at FROM graphile_worker.jobs';
assert.deepEqual(await query(waiting), [['broken', 1, 'no luck', true]]);
assert.equal((await utils.rescheduleJobs([broken.id], {priority: 7}))[0].priority, 7);
assert.equal((await utils.permanentlyFailJobs([broken.id], 'given up'))[0].attempts, 2);
await utils.cleanup({tasks: ['DELETE_PERMAFAILED_JOBS', 'GC_JOB_QUEUES']});
assert.deepEqual(await query(waiting), []);

const JOBS = 20;
const events = new EventEmitter();
const counted = [];
const runner = await run({
  connectionString,
  concurrency: 4,
  // A worker may look for the next job before the named queue is unlocked, and then waits for its next poll.
  pollInterval: 50,
  crontab: '0 3 1 1 * yearly',
  taskList: {count: ({number}) => void (counted.push(number) === JOBS && events.emit('counted')), yearly: () => {}},
});
const finished = once(events, 'counted');
await query(`
  SELECT graphile_worker.add_job('count', json_build_object('number', n), CASE WHEN n % 2 = 0 THEN 'serial' END, priority := n)
  FROM generate_series(0, ${JOBS - 1}) n`);
await finished;
await runner.stop();
const numbers = [...Array(JOBS).keys()];
const even = (number) => number % 2 === 0;
assert.deepEqual(counted.filter(even), numbers.filter(even), 'a named queue runs its jobs in order');
assert.deepEqual(counted.sort((a, b) => a - b), numbers);
assert.deepEqual(await query('SELECT identifier FROM graphile_worker._private_known_crontabs'), [['yearly']]);

await utils.forceUnlockWorkers(['absent']);
await query('DROP SCHEMA graphile_worker CASCADE');
await utils.release();
