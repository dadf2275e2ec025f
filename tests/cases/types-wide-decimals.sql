-- sums and products of decimals that need more than 38 digits
create table line(price numeric(38,18), qty numeric(38,18)); insert into line values (25.5, 6), (25.5, 6);
select sum(price * qty)::float8 from line;
select sum(x) from (values (9e37::numeric(38,0)), (9e37::numeric(38,0))) v(x);
