-- The target of an assignment in a standard body follows renamed columns, attributes and labels.
CREATE TYPE mood AS ENUM ('calm', 'glad');
CREATE TYPE price AS (amount int, mood mood);
CREATE TABLE t (id int PRIMARY KEY, price price, prices price[], moods mood[], doc jsonb);
CREATE FUNCTION add(n int) RETURNS void BEGIN ATOMIC
    INSERT INTO t (id, price.amount, price.mood, moods[1], doc) VALUES (n, 5, 'calm', 'glad', '{}')
    ON CONFLICT (id) DO UPDATE SET price.amount = 6;
    UPDATE t SET prices[1].amount = 7, moods[2] = 'calm', doc['it''s'] = '1' WHERE id = n;
    UPDATE t SET (prices[1].mood, moods[3:3]) = ('calm', '{calm}') WHERE id = n;
END;
SELECT add(1);
ALTER TYPE price RENAME ATTRIBUTE amount TO "Net Amount";
ALTER TYPE price ADD ATTRIBUTE amount int;
ALTER TYPE mood RENAME VALUE 'calm' TO 'still';
ALTER TABLE t RENAME COLUMN price TO cost;
ALTER TABLE t RENAME COLUMN prices TO "All Costs";
ALTER TABLE t RENAME COLUMN doc TO document;
SELECT add(1), add(2);
SELECT * FROM t ORDER BY id;
