-- The queries of a BEGIN ATOMIC body are laid out like those of a view, and the printed definition loads again.
CREATE TABLE item (id int, code varchar(5), due date);
INSERT INTO item VALUES (1, 'x', '2020-01-01');
CREATE FUNCTION counted(n int, s text) RETURNS bigint BEGIN ATOMIC SELECT n + 1.5, s || 'a'; SELECT count(*) FROM item WHERE id = counted.n AND code = 'x'; END;
SELECT pg_get_function_sqlbody('counted'::regproc);
-- An argument of a user's overload gets no cast to the type that the built-in function takes.
CREATE FUNCTION to_char(date, text) RETURNS text RETURN 'own'::text;
CREATE FUNCTION shown() RETURNS text BEGIN ATOMIC SELECT to_char(due, 'YYYY') FROM item; END;
CREATE FUNCTION added(n int) RETURNS int BEGIN ATOMIC INSERT INTO item (id) VALUES (n); SELECT n; END;
SELECT pg_get_functiondef(oid) FROM pg_proc WHERE proname IN ('counted', 'shown', 'added') \gexec
SELECT counted(1, 'a'), shown(), added(2);
-- A dump has no search path.
SET search_path = '';
SELECT pg_get_functiondef('public.counted'::regproc) \gexec
SELECT public.counted(1, 'a');
