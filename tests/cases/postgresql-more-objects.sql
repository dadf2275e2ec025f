-- domain_default_overridden_by_null
create domain d as int default 5;
create table t (a int, b d default null);
insert into t (a) values (1);
select * from t;
drop table t;
drop domain d;

-- functions_in_defaults
create table t (a int default (avg(1)));
create table u (a int, b int generated always as (row_number() over ()) stored);
drop table if exists t, u;

-- lastval
create sequence s;
create sequence r;
select nextval('s');
select setval('r', 5);
select lastval();
drop sequence s, r;
select lastval();

-- names_of_current_functions
select current_schema, current_role limit 0;

-- prepared_statement_over_a_replaced_view
create table t (a int);
insert into t values (4);
create view v as select a from t;
prepare p as select * from v;
execute p;
create or replace view v as select a + 0 as a from t;
execute p;
drop table t cascade;

-- regular_expression_empty_back_reference
select 'a' ~ '$()|^\1' as a, 'a' ~ '()*\1' as b;

-- sliding_sum_after_infinity
select i, sum(n) over (order by i rows between 1 preceding and current row) as s from (values (1, 'inf'::float8), (2, 1), (3, 1), (4, 1)) t(i, n);

-- to_char_quotes
select to_char(100, 'f\"oo999') as a, to_char(100, 'f"\ool"999') as b, to_char(100, 'f"ool\"999') as c;

-- width_bucket_infinite
select width_bucket(0::float8, '-inf', 4, 888) as x;

