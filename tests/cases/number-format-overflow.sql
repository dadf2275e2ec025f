-- A number that has more digits than its format is shown as number signs, without an ordinal suffix.
SELECT to_char(100, 'FM9.99'), to_char(-100.5::float8, 'FM9.99'), to_char(100, 'FM9D9'), to_char(100, 'FM9.90'), to_char(100, '9.99');
SELECT to_char(1000, 'FM999th'), to_char(1000, '999TH'), to_char(101, 'FM999th');
SELECT to_char(1234.5, 'FM9.'), to_char(1234.5, '9.'), to_char(-1234.5::float8, '99.S'), to_char(1234, '9.'), to_char(1, '9.');
