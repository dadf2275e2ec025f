// Mastra's storage and vector store: a conversation, a trace, a workflow snapshot and embeddings.
import assert from 'node:assert/strict';
import {PgVector, PostgresStore} from '@mastra/pg';

const connectionString = process.env.DATABASE_URL;
const storage = new PostgresStore({id: 'storage', connectionString});
await storage.init();
const now = new Date();

const memory = await storage.getStore('memory');
const chat = {threadId: 'chat', resourceId: 'ada'};
await memory.saveThread({thread: {id: 'chat', resourceId: 'ada', title: 'Pets', createdAt: now, updatedAt: now}});
const content = {format: 2, parts: [{type: 'text', text: 'Who sleeps?'}]};
await memory.saveMessages({messages: [{id: 'first', role: 'user', content, createdAt: now, ...chat}]});
assert.deepEqual((await memory.listMessages(chat)).messages[0].content.parts[0].text, 'Who sleeps?');
await memory.deleteThread(chat);
assert.equal(await memory.getThreadById(chat), null);

// A trigger fills in the timestamps of a span.
const traces = await storage.getStore('observability');
const ids = {traceId: 'trace', spanId: 'root'};
await traces.createSpan({span: {...ids, name: 'answer', spanType: 'agent_run', isEvent: false, startedAt: now}});
await traces.updateSpan({...ids, updates: {output: {text: 'The cat'}, endedAt: new Date()}});
const [span] = (await traces.getTrace(ids)).spans;
assert.deepEqual(span.output, {text: 'The cat'});
assert.ok(span.createdAt);
assert.equal((await traces.listTraces({})).spans.length, 1);
await traces.batchDeleteTraces({traceIds: ['trace']});
assert.equal(await traces.getTrace(ids), null);

const workflows = await storage.getStore('workflows');
const run = {workflowName: 'feed', runId: 'morning'};
for (const status of ['running', 'success']) await workflows.persistWorkflowSnapshot({...run, snapshot: {status}});
assert.equal((await workflows.listWorkflowRuns({status: 'success'})).runs.length, 1);
await workflows.deleteWorkflowRunById(run);
assert.equal(await workflows.loadWorkflowSnapshot(run), null);
await storage.close();

// A second start finds the schema in place.
const restarted = new PostgresStore({id: 'restarted', connectionString});
await restarted.init();
await restarted.close();

const vectors = new PgVector({id: 'vectors', connectionString});
const indexName = 'animals';
await vectors.createIndex({indexName, dimension: 3, indexConfig: {type: 'hnsw'}});
await vectors.upsert({
  indexName,
  ids: ['cat', 'hen', 'dog'],
  vectors: [[1, 0, 0], [0.9, 0.3, 0], [0.5, 0.8, 0]],
  metadata: [{legs: 4}, {legs: 2}, {legs: 4}],
});
const hits = await vectors.query({indexName, queryVector: [1, 0.1, 0], filter: {legs: {$gt: 2}}});
assert.deepEqual(hits.map((hit) => hit.id), ['cat', 'dog']);
const {type, dimension, count} = await vectors.describeIndex({indexName});
assert.deepEqual([type, dimension, count], ['hnsw', 3, 3]);
await vectors.deleteIndex({indexName});
assert.deepEqual(await vectors.listIndexes(), []);
await vectors.disconnect();
