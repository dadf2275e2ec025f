-- A condition that is written first protects a later match against an array with an invalid regular expression.
CREATE TABLE rules (id int, is_regex boolean, patterns text[]);
INSERT INTO rules VALUES (1, true, '{^a,x}'), (2, false, '{(}'), (3, true, '{^b}');
SELECT id FROM rules WHERE is_regex AND 'abc' ~ ANY (patterns) ORDER BY id;
SELECT id FROM rules WHERE NOT is_regex OR 'ABC' ~* ANY (patterns) ORDER BY id;
SELECT id, is_regex AND 'abc' !~ ALL (patterns), NOT is_regex OR 'ABC' !~* ALL (patterns) FROM rules ORDER BY id;
SELECT id FROM rules WHERE 'abc' ~ ANY (patterns);
