// The models of the Sequelize program and their associations.
import {DataTypes, Sequelize, Op} from 'sequelize';
import 'pgvector/sequelize';

export const sequelize = new Sequelize(process.env.PGDATABASE, process.env.PGUSER, process.env.PGPASSWORD, {
  dialect: 'postgres',
  host: process.env.PGHOST,
  port: Number(process.env.PGPORT),
  logging: false,
});

export const Author = sequelize.define(
  'author',
  {
    key: {type: DataTypes.UUID, defaultValue: DataTypes.UUIDV4, allowNull: false},
    email: {type: DataTypes.STRING(200), allowNull: false},
    name: {type: DataTypes.TEXT, allowNull: false, defaultValue: "nobody's"},
    settings: {type: DataTypes.JSONB, allowNull: false, defaultValue: {theme: 'dark'}},
  },
  {
    indexes: [{name: 'authors_email_lower', unique: true, fields: [sequelize.fn('lower', sequelize.col('email'))]}],
  },
);

export const Article = sequelize.define(
  'article',
  {
    title: {type: DataTypes.TEXT, allowNull: false},
    state: {type: DataTypes.ENUM('draft', 'published', 'withdrawn'), allowNull: false, defaultValue: 'draft'},
    price: {type: DataTypes.DECIMAL(8, 2), allowNull: false, defaultValue: '9.50'},
    words: {type: DataTypes.ARRAY(DataTypes.TEXT), allowNull: false, defaultValue: ['new', 'a,b']},
    embedding: DataTypes.VECTOR(3),
  },
  {
    paranoid: true,
    indexes: [
      {name: 'articles_published_title', unique: true, fields: ['title'], where: {state: 'published'}},
      {
        name: 'articles_author_price',
        fields: ['authorId', {name: 'price', order: 'DESC'}],
        where: {price: {[Op.gt]: 0}},
      },
      {name: 'articles_embedding', using: 'hnsw', fields: [{name: 'embedding', operator: 'vector_cosine_ops'}]},
    ],
  },
);

export const Tag = sequelize.define('tag', {name: {type: DataTypes.STRING(40), primaryKey: true}}, {timestamps: false});

Author.hasMany(Article, {as: 'written', foreignKey: {name: 'authorId', allowNull: false}, onDelete: 'CASCADE'});
Article.belongsTo(Author, {as: 'author', foreignKey: {name: 'authorId', allowNull: false}, onDelete: 'CASCADE'});
Article.belongsTo(Author, {as: 'editor', foreignKey: 'editorId', onDelete: 'SET NULL'});
Article.belongsToMany(Tag, {through: 'article_tags', timestamps: false});
Tag.belongsToMany(Article, {through: 'article_tags', timestamps: false});
