-- information_schema shows the body and the defaults of a routine only to its owner.
CREATE ROLE body_reader;
CREATE FUNCTION answer(n int DEFAULT 42) RETURNS int LANGUAGE sql AS 'SELECT n';
SET ROLE body_reader;
SELECT routine_name, routine_definition FROM information_schema.routines WHERE routine_name = 'answer';
SELECT parameter_name, parameter_default FROM information_schema.parameters WHERE specific_name LIKE 'answer%';
RESET ROLE;
ALTER FUNCTION answer OWNER TO body_reader;
SET ROLE body_reader;
SELECT routine_name, routine_definition FROM information_schema.routines WHERE routine_name = 'answer';
SELECT parameter_name, parameter_default FROM information_schema.parameters WHERE specific_name LIKE 'answer%';
RESET ROLE;
DROP FUNCTION answer;
DROP ROLE body_reader;
