-- an upsert that is written as MERGE
create table vdb(workspace varchar(255), id varchar(255), content text, primary key (workspace, id));
insert into vdb values ('w','e1','again'), ('x','e1','other');
merge into vdb t using (values ('w','e1','merged'),('w','e7','new')) s(w, i, c) on t.workspace = s.w and t.id = s.i when matched then update set content = s.c when not matched then insert (workspace, id, content) values (s.w, s.i, s.c);
select id, content from vdb where id in ('e1','e7') order by workspace, id;
