// Sequelize: sync, what it alters when run again, associations, drop; then umzug's migrations up and down.
import assert from 'node:assert/strict';
import {cosineDistance} from 'pgvector/sequelize';
import {Op} from 'sequelize';
import {SequelizeStorage, Umzug} from 'umzug';
import {ask, objects} from '../database.js';
import {migrations} from './migrations.js';
import {Article, Author, Tag, sequelize} from './models.js';

const schema = sequelize.getQueryInterface();
/** What Sequelize reads of each table: its columns, indexes and foreign keys. */
const described = async (tables) =>
  Object.fromEntries(
    await Promise.all(
      tables.map(async (table) => [
        table,
        {
          columns: await schema.describeTable(table),
          indexes: await schema.showIndex(table),
          keys: (await schema.getForeignKeyReferencesForTable(table))
            .map((key) => [key.columnName, key.referencedTableName])
            .sort(),
        },
      ]),
    ),
  );

// Sequelize asks for the types when it first connects.
await ask('CREATE EXTENSION IF NOT EXISTS vector');
await sequelize.sync();
const tables = ['articles', 'authors', 'tags', 'article_tags'];
const before = await described(tables);
assert.deepEqual(before.articles.keys, [
  ['authorId', 'authors'],
  ['editorId', 'authors'],
]);
assert.deepEqual(before.articles.columns.state, {
  type: 'USER-DEFINED',
  allowNull: false,
  defaultValue: 'draft',
  comment: null,
  special: ['draft', 'published', 'withdrawn'],
  primaryKey: false,
});
assert.deepEqual(
  before.articles.indexes.map((index) => [index.name, index.unique, index.fields.map((field) => field.attribute)]),
  [
    ['articles_author_price', false, ['authorId', 'price']],
    ['articles_embedding', false, ['embedding']],
    ['articles_pkey', true, ['id']],
    ['articles_published_title', true, ['title']],
  ],
);

const [ada, bob] = await Author.bulkCreate([{email: 'Ada@example.org', name: 'Ada'}, {email: 'bob@example.org'}], {
  returning: true,
});
const graphs = await Article.create(
  {
    title: 'Graphs',
    state: 'published',
    authorId: ada.id,
    editorId: bob.id,
    embedding: [1, 0, 0],
    tags: [{name: 'graphs'}, {name: 'search'}],
  },
  {include: Tag},
);
const trees = await ada.createWritten({title: 'Trees', price: '12.25', words: [], embedding: [0, 1, 0]});
await trees.addTag('graphs');
await bob.createWritten({title: 'Graphs', editorId: ada.id});

// The second time Sequelize alters every column and makes every foreign key anew, which must change nothing.
await sequelize.sync({alter: true});
assert.deepEqual(await described(tables), before);

const found = await Author.findAll({
  include: {association: 'written', include: ['editor', {model: Tag, through: {attributes: []}}]},
  order: ['id', ['written', 'id'], ['written', Tag, 'name']],
});
assert.deepEqual(
  found.map((author) => [
    author.name,
    author.settings,
    author.written.map((row) => [
      row.title,
      row.price,
      row.words,
      row.embedding,
      row.editor?.name,
      row.tags.map((tag) => tag.name),
    ]),
  ]),
  [
    [
      'Ada',
      {theme: 'dark'},
      [
        ['Graphs', '9.50', ['new', 'a,b'], [1, 0, 0], "nobody's", ['graphs', 'search']],
        ['Trees', '12.25', [], [0, 1, 0], undefined, ['graphs']],
      ],
    ],
    ["nobody's", {theme: 'dark'}, [['Graphs', '9.50', ['new', 'a,b'], null, 'Ada', []]]],
  ],
);
const page = await Article.findAndCountAll({
  where: {words: {[Op.contains]: ['a,b']}},
  include: {association: 'author', where: {settings: {theme: 'dark'}}},
  order: [['id', 'DESC']],
  limit: 1,
});
assert.deepEqual([page.count, page.rows.map((row) => row.author.name)], [2, ["nobody's"]]);
const near = await Article.findOne({order: cosineDistance('embedding', [0.1, 1, 0], sequelize)});
assert.equal(near.title, 'Trees');

await assert.rejects(Author.create({email: 'ADA@example.org'}), {name: 'SequelizeUniqueConstraintError'});
await assert.rejects(Article.update({state: 'published'}, {where: {authorId: bob.id}}), ({name, errors}) => {
  assert.deepEqual([name, errors[0].path, errors[0].value], ['SequelizeUniqueConstraintError', 'title', 'Graphs']);
  return true;
});
await assert.rejects(Article.create({title: 'lost', authorId: 99}), ({name, index, table}) => {
  assert.deepEqual([name, index, table], ['SequelizeForeignKeyConstraintError', 'articles_authorId_fkey', 'articles']);
  return true;
});

await graphs.destroy();
assert.equal(await Article.count(), 2);
await graphs.restore();
await bob.destroy();
assert.deepEqual(
  (await Article.findAll({order: ['id']})).map((row) => [row.title, row.editorId]),
  [
    ['Graphs', null],
    ['Trees', null],
  ],
);
await sequelize.drop({});
assert.deepEqual(await objects(), []);

const umzug = new Umzug({migrations, context: schema, storage: new SequelizeStorage({sequelize}), logger: undefined});
await umzug.up({to: '1-tables'});
const first = await described(['articles', 'authors']);
await schema.bulkInsert('authors', [{email: 'ada@example.org'}, {email: 'bob@example.org'}]);
await schema.bulkInsert('articles', [
  {title: 'Graphs', author: 1, editor: 2, embedding: '[1,2]'},
  {title: 'Trees', author: 1},
]);
await umzug.up();
assert.deepEqual(await umzug.pending(), []);
assert.deepEqual(
  await ask('SELECT address, role, title, price, size FROM papers p JOIN authors a ON a.id = p.author ORDER BY p.id'),
  [
    {address: 'ada@example.org', role: 'reader', title: 'Graphs', price: '1.00', size: 6},
    {address: 'ada@example.org', role: 'reader', title: 'Trees', price: '1.00', size: 5},
  ],
);
await assert.rejects(schema.bulkInsert('papers', [{title: 'dear', author: 2, price: 3}]), {
  name: 'SequelizeDatabaseError',
});
await umzug.down();
assert.deepEqual(await described(['articles', 'authors']), first);
assert.deepEqual(await ask('SELECT title, embedding FROM articles ORDER BY id'), [
  {title: 'Graphs', embedding: null},
  {title: 'Trees', embedding: null},
]);
await umzug.down();
assert.deepEqual(await objects(), ['SequelizeMeta', 'SequelizeMeta_pkey']);
assert.deepEqual(await ask('SELECT * FROM "SequelizeMeta"'), []);
await sequelize.close();
