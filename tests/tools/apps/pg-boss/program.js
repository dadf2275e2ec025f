// pg-boss: queues in a partitioned table, with priorities, retries, a dead letter queue, a schedule and maintenance.
import assert from 'node:assert/strict';
import {PgBoss} from 'pg-boss';

// Without a listener for 'error', a failure in the background ends the process.
// Maintenance runs on request only, because on a timer it would race with the removal of a queue's table.
const boss = await new PgBoss({connectionString: process.env.DATABASE_URL, supervise: false}).start();
await boss.createQueue('dead');
await boss.createQueue('mail', {retryLimit: 1, deadLetter: 'dead'});
await boss.createQueue('report', {partition: true, policy: 'short'});

await boss.insert('mail', [{data: {to: 'Ada'}}, {data: {to: 'Bob'}, priority: 5}]);
const [urgent] = await boss.fetch('mail');
assert.deepEqual(urgent.data, {to: 'Bob'});
await boss.complete('mail', urgent.id, {sent: true});
assert.deepEqual((await boss.findJobs('mail', {id: urgent.id}))[0].output, {sent: true});
for (const attempt of [1, 2]) {
  const [job] = await boss.fetch('mail');
  await boss.fail('mail', job.id, {attempt});
}
assert.deepEqual(await boss.fetch('mail'), []);
assert.deepEqual((await boss.fetch('dead'))[0].data, {to: 'Ada'});

await boss.subscribe('closed', 'report');
await boss.publish('closed', {month: 1});
assert.equal(await boss.send('report', {month: 2}), null, 'a short queue holds one waiting job');
const [report] = await new Promise((resolve) => boss.work('report', async (jobs) => resolve(jobs)));
assert.deepEqual(report.data, {month: 1});
await boss.offWork('report', {wait: true});

await boss.schedule('report', '0 3 1 1 *');
assert.equal((await boss.getSchedules()).length, 1);
await boss.supervise();
await boss.resolveFlow();
assert.equal((await boss.getQueue('mail')).totalCount, 2);

const queues = ['report', 'mail', 'dead'];
for (const queue of queues) await boss.deleteQueue(queue);
assert.deepEqual(await boss.getQueues(queues), []);
await boss.stop({close: false});
await boss.getDb().executeSql('DROP SCHEMA pgboss CASCADE');
await boss.getDb().close();
