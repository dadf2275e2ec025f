-- money, macaddr and macaddr8: their forms, casts, arithmetic and keys.
SET lc_monetary = 'C';
SELECT '1234567.895'::money, '($1,200.5)'::money, '- $3'::money, '3-'::money, 12::money, 0.005::money, '-92233720368547758.08'::money;
SELECT '92233720368547758.08'::money;
SELECT 'one'::money;
SELECT 1e30::money;
SELECT 1.5::float8::money;
CREATE TABLE amounts (id int, amount money PRIMARY KEY);
INSERT INTO amounts VALUES (1, 10), (2, '2.25'), (3, -7.5), (4, '$0.01');
INSERT INTO amounts VALUES (5, '10.00');
SELECT amount + '1', amount - '1', amount * 3, 1.5::float8 * amount, amount / 4, amount / 4.0::float8, amount / '2'::money, amount::numeric,
    amount::text FROM amounts ORDER BY amounts.amount;
VACUUM amounts;
SELECT sum(amount), min(amount), max(amount), array_agg(amount ORDER BY id), coalesce(sum(amount) FILTER (WHERE id > 9), '0') FROM amounts;
SELECT sum(amount) OVER (ORDER BY id), rank() OVER (ORDER BY amount), lag(amount) OVER (ORDER BY id) FROM amounts ORDER BY id;
SELECT id FROM amounts WHERE amount > '2' OR amount IN ('-7.5', '5') ORDER BY 1;
SELECT to_json(amount), greatest(amount, '3'), CASE WHEN id = 1 THEN amount END FROM amounts WHERE id = 1;
SELECT avg(amount) FROM amounts;
SELECT amount + 1 FROM amounts;
SELECT amount / 0 FROM amounts;
CREATE TABLE cards (short macaddr UNIQUE, long macaddr8);
CREATE INDEX ON cards (long);
INSERT INTO cards VALUES ('08:00:2b:01:02:03', '08:00:2b:01:02:03'), ('0800.2B01.0204', '0800.2b01.0203.0405'), ('8-0-2b-1-2-5', '08002b0102030406');
INSERT INTO cards VALUES ('08002b:010203', NULL);
SELECT '0800:2b01:0203'::macaddr;
SELECT '08:00-2b:01:02:03'::macaddr8;
SELECT short, long, trunc(short), trunc(long), ~short, short & '00:00:00:ff:ff:ff', long | '01:00:00:00:00:00:00:00', short::macaddr8,
    macaddr8_set7bit(long) FROM cards ORDER BY long;
VACUUM cards;
SELECT long::macaddr FROM cards WHERE long = '08:00:2b:ff:fe:01:02:03';
SELECT long::macaddr FROM cards;
