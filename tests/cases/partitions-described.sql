-- psql describes a partition tree, its indexes and its foreign keys
create table r(c int primary key);
create table t(a int, b text, c int references r check (c > 0), e vector(2), primary key (a, b)) partition by range (a);
create table t1 partition of t for values from (0) to (10);
create table t2 partition of t for values from (10) to (20) partition by list (b);
create table t2x partition of t2 for values in ('x');
create table td partition of t default;
create index on t using hnsw (e vector_l2_ops);
create table f(a int, b text, foreign key (a, b) references t);
\pset tuples_only off
\d t
\d+ t
\d+ t2
\d t2x
\d+ td
\d r
\d+ t_pkey
\d t1_pkey
\dPn
