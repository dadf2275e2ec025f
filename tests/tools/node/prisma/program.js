// Prisma: a migration from the contract, no difference when it looks again, rows with their relations, and the way back.
import assert from 'node:assert/strict';
import {cpSync, readFileSync, writeFileSync} from 'node:fs';
import {join} from 'node:path';
import {all} from '@prisma/orm-postgres/orm-client';
import postgres, {BigNumber} from '@prisma/orm-postgres/runtime';
import {contractFromJson} from '@prisma/orm-postgres/static';
import {ask, objects} from '../database.js';
import {folder, run} from '../run.js';

const {PGHOST, PGPORT, PGUSER, PGPASSWORD, PGDATABASE} = process.env;
const url = `postgresql://${PGUSER}:${PGPASSWORD}@${PGHOST}:${PGPORT}/${PGDATABASE}`;
const here = folder();
for (const file of ['contract.prisma', 'prisma.config.js']) cpSync(join(import.meta.dirname, file), join(here, file));
writeFileSync(join(here, 'package.json'), '{"type": "module"}');
// It tells nobody of this run, and looks for no newer version.
const environment = {DATABASE_URL: url, DO_NOT_TRACK: '1', NO_UPDATE_NOTIFIER: '1'};
function prisma(...options) {
  const output = run(here, 'prisma/dist/prisma.js', [...options, '--config', 'prisma.config.js', '--json'], environment);
  return JSON.parse(output).result;
}

/** Plans and applies the migration to the contract. The verification fails if the database then has more or less. */
function migrate(name, ...options) {
  prisma('contract', 'emit');
  prisma('migration', 'plan', '--name', name, ...options);
  assert.equal(prisma('db', 'migrate', '--advance-ref', 'db').migrations.length, 1);
  prisma('db', 'verify', '--strict');
}

migrate('tables');
assert.deepEqual(prisma('db', 'update', '--dry-run').operations, []);

const db = postgres({contract: contractFromJson(JSON.parse(readFileSync(join(here, 'contract.json')))), url});
const {Article, Author} = db.orm.public;
const byId = (row) => row.id.asc();

const ada = await Author.create({
  email: 'Ada@example.org',
  name: 'Ada',
  written: (written) =>
    written.create([
      {title: 'Graphs', state: 'published', tags: (tags) => tags.create([{name: 'graphs'}, {name: 'search'}])},
      {title: 'Trees', price: new BigNumber('12.25'), words: []},
    ]),
});
await db.orm.public.Tag.upsert({create: {name: 'trees'}, update: {}});
await Article.where({title: 'Trees'}).updateFirst({tags: (tags) => tags.connect([{name: 'trees'}])});
const bob = await Author.create({
  email: 'bob@example.org',
  written: (written) => written.create([{title: 'Graphs', editorId: ada.id}]),
  edited: (edited) => edited.connect([{id: 1n}]),
});
assert.deepEqual([bob.name, bob.settings], ["nobody's", {theme: 'dark'}]);
assert.ok(Math.abs(Date.now() - bob.joined) < 60_000, String(bob.joined));

const found = await Author.include('written', (written) =>
  written
    .include('editor')
    .include('tags', (tags) => tags.orderBy((tag) => tag.name.asc()))
    .orderBy(byId),
)
  .include('edited', (edited) => edited.count())
  .orderBy(byId)
  .all();
assert.deepEqual(
  found.map((author) => [
    author.name,
    author.edited,
    author.written.map((row) => [
      row.id,
      row.title,
      row.state,
      Number(row.price),
      row.words,
      row.editor?.name,
      row.tags.map((tag) => tag.name),
    ]),
  ]),
  [
    [
      'Ada',
      1,
      [
        [1n, 'Graphs', 'published', 9.5, ['new', 'a,b'], "nobody's", ['graphs', 'search']],
        [2n, 'Trees', 'draft', 12.25, [], undefined, ['trees']],
      ],
    ],
    ["nobody's", 1, [[3n, 'Graphs', 'draft', 9.5, ['new', 'a,b'], 'Ada', []]]],
  ],
);
const sums = await Article.groupBy('authorId')
  .orderBy((group) => group.authorId.asc())
  .aggregate((rows) => ({price: rows.sum('price'), count: rows.count()}));
assert.deepEqual(
  sums.map((row) => [row.authorId, Number(row.price), row.count]),
  [
    [1, 21.75, 2],
    [2, 9.5, 1],
  ],
);
// Prisma has no operators for the elements of an array or for paths in JSON.
const some = await Article.where((row, {fns}) => fns.raw`${row.words} @> ARRAY[${'a,b'}]`.returns('pg/bool@1'))
  .where((row) => row.author.some((author, {fns}) => fns.raw`${author.settings} #> '{theme}' = '"dark"'`.returns('pg/bool@1')))
  .where((row) => row.tags.some((tag) => tag.name.ilike('GR%')))
  .all();
assert.deepEqual(
  some.map((row) => row.id),
  [1n],
);
await db.execute(db.raw.sql`UPDATE articles SET embedding = ${'[1,0]'}::vector WHERE id = ${1}`.affectedCount().build());
const distances = db.raw.sql`SELECT title, embedding <-> '[1,2]' AS far FROM articles WHERE embedding IS NOT NULL`;
assert.deepEqual(await db.query(distances.returnsRow({title: 'pg/text@1', far: 'pg/float8@1'}).build()), [
  {title: 'Graphs', far: 2},
]);

const duplicate = (constraint) => ({sqlState: '23505', constraint});
await assert.rejects(Author.create({email: 'bob@example.org'}), duplicate('authors_email_key'));
await assert.rejects(Author.create({email: 'ADA@example.org'}), duplicate(/^authors_email_lower/));
await assert.rejects(Article.where({id: 3n}).updateFirst({state: 'published'}), duplicate(/^articles_published_title/));
await assert.rejects(Article.create({title: 'lost', authorId: 99}), {sqlState: '23503'});
await assert.rejects(
  db.transaction(async ({orm}) => {
    assert.equal(await orm.public.Article.where(all()).deleteAndCount(), 3);
    if (!(await orm.public.Author.where({id: 99}).updateFirst({name: ''}))) throw new Error('no such author');
  }),
  /no such author/,
);
const again = await Author.upsert({create: {email: bob.email}, update: {name: 'Bob'}, conflictOn: ['email']});
assert.deepEqual([again.id, again.name], [bob.id, 'Bob']);
await Author.where({id: bob.id}).deleteFirst();
assert.deepEqual(
  (await Article.orderBy(byId).all()).map((row) => [row.id, row.editorId]),
  [
    [1n, null],
    [2n, null],
  ],
);
await db.close();

// Down: the migration to a contract that ends before its first type.
const contract = readFileSync(join(here, 'contract.prisma'), 'utf8');
writeFileSync(join(here, 'contract.prisma'), contract.slice(0, contract.indexOf('native_enum')));
migrate('nothing', ...['Author', 'Article', 'Tag', 'ArticleTag'].flatMap((model) => ['--delete', model]));
assert.deepEqual(await objects(), []);
const applied = await ask(`SELECT migration_name FROM prisma.ledger WHERE space = 'app' ORDER BY id`);
assert.deepEqual(
  applied.map((row) => row.migration_name.split('_')[1]),
  ['tables', 'nothing'],
);
