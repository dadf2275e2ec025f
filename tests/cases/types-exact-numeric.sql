-- numbers that need more than 20 digits after the point, or a product of more than 38 digits
select 1e-22::numeric as cast_of_constant, 12.3 ^ (-45.6) as power, exp(-123.456) as exponential;
create table line(price numeric(38,18), qty numeric(38,18)); insert into line values (25.5, 6), (25.5, 6);
select (price * (qty + 4))::float8 from line limit 1;
