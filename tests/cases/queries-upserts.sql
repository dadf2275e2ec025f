-- HKUDS/LightRAG#1113, milvus#38947, #17066, lance#3661, #4535: upserts must neither double nor lose rows
create table vdb(workspace varchar(255), id varchar(255), entity_name varchar(512), content text, content_vector vector(3), chunk_ids varchar(255)[] null, file_path text null, create_time timestamp(0) default current_timestamp, update_time timestamp(0), constraint vdb_pk primary key (workspace, id));
create index on vdb using hnsw (content_vector vector_cosine_ops);
insert into vdb(workspace, id, entity_name, content, content_vector, chunk_ids, file_path) values ('w','e1','Ada','first','[1,0,0]','{c1}'::varchar[],'f'), ('w','e2','Bob','second','[0,1,0]','{c1,c2}'::varchar[],'f') on conflict (workspace, id) do update set content = excluded.content;
insert into vdb(workspace, id, entity_name, content, content_vector, chunk_ids) values ('w','e1','Ada','newer','[0,0,1]','{c3}'::varchar[]), ('x','e1','Ada','other','[0,0,1]','{c9}') on conflict (workspace, id) do update set entity_name = excluded.entity_name, content = excluded.content, content_vector = excluded.content_vector, chunk_ids = (select array_agg(distinct u order by u) from unnest(vdb.chunk_ids || excluded.chunk_ids) u), update_time = current_timestamp returning workspace, id, content, chunk_ids;
insert into vdb(workspace, id, content, content_vector) values ('w','e3','x','[1,1,1]') on conflict (workspace, id) do update set content = excluded.content where vdb.content is distinct from excluded.content returning (update_time is null) as inserted;
insert into vdb(workspace, id, content) values ('w','e3','x') on conflict (workspace, id) do update set content = excluded.content where vdb.content is distinct from excluded.content returning id;
\echo the same key twice in one statement is refused
insert into vdb(workspace, id, content) values ('w','e4','a'),('w','e4','b') on conflict (workspace, id) do update set content = excluded.content;
insert into vdb(workspace, id, content) values ('w','e4','a'),('w','e4','b') on conflict do nothing;
select workspace, id, content, content_vector, chunk_ids from vdb order by 1, 2;
select id from vdb where workspace = 'w' and content_vector <=> '[0,0,1]' < 0.5 order by content_vector <=> '[0,0,1]' limit 60;
delete from vdb where workspace = 'w' and id = 'e1'; insert into vdb(workspace, id, content, content_vector) values ('w','e1','again','[1,0,0]');
select id, content from vdb where workspace = 'w' order by content_vector <=> '[1,0,0]' limit 1;
with relevant as (select id from vdb where chunk_ids && array['c2','c9']::varchar[]) select * from relevant order by id;
select id from vdb where 'c1' = any(chunk_ids) or chunk_ids @> '{c9}' order by workspace, id;
