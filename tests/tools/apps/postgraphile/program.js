// PostGraphile: derives a GraphQL API from the catalog, and serves queries and mutations under row-level security.
import assert from 'node:assert/strict';
import {once} from 'node:events';
import {createServer} from 'node:http';
import pg from 'pg';
import {postgraphile} from 'postgraphile';
import {makePgService} from 'postgraphile/adaptors/pg';
import {grafserv} from 'postgraphile/grafserv/node';
import {PostGraphileAmberPreset} from 'postgraphile/presets/amber';
import {makeV4Preset} from 'postgraphile/presets/v4';

const pool = new pg.Pool({connectionString: process.env.DATABASE_URL});
await pool.query(`
  CREATE SCHEMA blog;
  CREATE TYPE blog.status AS ENUM ('draft', 'published');
  CREATE DOMAIN blog.email AS text CHECK (VALUE LIKE '%@%');
  CREATE TABLE blog.authors (id serial PRIMARY KEY, name text NOT NULL, email blog.email UNIQUE, secret text);
  CREATE TABLE blog.posts (
    id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY, author_id int NOT NULL REFERENCES blog.authors ON DELETE CASCADE,
    title text NOT NULL, status blog.status NOT NULL DEFAULT 'draft', tags text[], details jsonb, price numeric(6, 2));
  CREATE INDEX ON blog.posts (author_id);
  CREATE VIEW blog.totals AS SELECT count(*)::int AS drafts FROM blog.posts WHERE status = 'draft';
  COMMENT ON TABLE blog.authors IS 'A person who writes.';
  COMMENT ON COLUMN blog.authors.secret IS '@omit';
  CREATE FUNCTION blog.authors_initial(author blog.authors) RETURNS text STABLE LANGUAGE sql AS 'SELECT left(author.name, 1)';
  CREATE FUNCTION blog.search(word text) RETURNS SETOF blog.posts STABLE LANGUAGE sql
    AS $$SELECT * FROM blog.posts WHERE title ILIKE '%' || word || '%' ORDER BY id$$;
  CREATE FUNCTION blog.publish(post int) RETURNS blog.posts LANGUAGE sql
    AS $$UPDATE blog.posts SET status = 'published' WHERE id = post RETURNING *$$;
  CREATE ROLE postgraphile_visitor;
  GRANT USAGE ON SCHEMA blog TO postgraphile_visitor;
  GRANT SELECT ON blog.posts TO postgraphile_visitor;
  ALTER TABLE blog.posts ENABLE ROW LEVEL SECURITY;
  CREATE POLICY published ON blog.posts USING (status = 'published')`);

const api = postgraphile({
  // The second preset reads `@omit`, and keeps the name of a column `id`.
  extends: [PostGraphileAmberPreset, makeV4Preset({dynamicJson: true, ignoreRBAC: false, ignoreIndexes: false})],
  pgServices: [makePgService({pool, schemas: ['blog']})],
  grafast: {context: ({node}) => ({pgSettings: {role: node.req.headers.role}})},
  grafserv: {maskError: (error) => error},
});
const server = createServer(api.createServ(grafserv).createHandler()).listen(0, '127.0.0.1');
await once(server, 'listening');

async function graphql(query, headers = {}) {
  const request = {method: 'POST', headers: {'content-type': 'application/json', ...headers}, body: JSON.stringify({query})};
  const {data, errors} = await (await fetch(`http://127.0.0.1:${server.address().port}/graphql`, request)).json();
  if (errors) throw new Error(`${errors[0].message} in ${query}`);
  return Object.values(data)[0];
}

const type = await graphql('{__type(name: "Author") {description fields {name}}}');
assert.equal(type.description, 'A person who writes.');
assert.deepEqual(type.fields.map(({name}) => name).sort(), ['email', 'id', 'initial', 'name', 'nodeId', 'postsByAuthorId']);

const createAda = 'mutation {createAuthor(input: {author: {name: "Ada", email: "ada@example.com"}}) {author {id initial}}}';
assert.deepEqual(await graphql(createAda), {author: {id: 1, initial: 'A'}});
await assert.rejects(graphql(createAda), /authors_email_key/);
for (const title of ['Engines', 'Looms', 'More engines']) {
  const post = `{authorId: 1, title: "${title}", tags: ["a", "b c"], details: {pages: 3}, price: "1.5"}`;
  assert.deepEqual(await graphql(`mutation {createPost(input: {post: ${post}}) {post {status tags details price}}}`), {
    post: {status: 'DRAFT', tags: ['a', 'b c'], details: {pages: 3}, price: '1.50'},
  });
}
assert.deepEqual(await graphql('mutation {publish(input: {post: 2}) {post {status authorByAuthorId {name}}}}'), {
  post: {status: 'PUBLISHED', authorByAuthorId: {name: 'Ada'}},
});
assert.deepEqual(await graphql('mutation {updatePostById(input: {id: 1, postPatch: {title: "Old engines"}}) {post {title}}}'), {
  post: {title: 'Old engines'},
});

const page = await graphql('{allPosts(first: 2, orderBy: ID_DESC) {totalCount nodes {id} pageInfo {hasNextPage endCursor}}}');
assert.deepEqual([page.totalCount, page.nodes, page.pageInfo.hasNextPage], [3, [{id: 3}, {id: 2}], true]);
assert.deepEqual(await graphql(`{allPosts(first: 2, orderBy: ID_DESC, after: "${page.pageInfo.endCursor}") {nodes {id}}}`), {
  nodes: [{id: 1}],
});
assert.deepEqual(await graphql('{authorByEmail(email: "ada@example.com") {postsByAuthorId(last: 1) {totalCount nodes {id}}}}'), {
  postsByAuthorId: {totalCount: 3, nodes: [{id: 3}]},
});
assert.deepEqual(await graphql('{search(word: "engine") {nodes {id}}}'), {nodes: [{id: 1}, {id: 3}]});
assert.deepEqual(await graphql('{allTotals {nodes {drafts}}}'), {nodes: [{drafts: 2}]});

const visitor = {role: 'postgraphile_visitor'};
assert.deepEqual(await graphql('{allPosts {nodes {title}}}', visitor), {nodes: [{title: 'Looms'}]});
await assert.rejects(graphql('{allAuthors {totalCount}}', visitor), /permission denied/);

assert.deepEqual(await graphql('mutation {deleteAuthorById(input: {id: 1}) {author {name}}}'), {author: {name: 'Ada'}});
assert.deepEqual(await graphql('{allPosts {totalCount}}'), {totalCount: 0});

server.close();
await api.release();
await pool.query('DROP SCHEMA blog CASCADE; DROP ROLE postgraphile_visitor');
await pool.end();
