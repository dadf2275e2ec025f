-- A position in a path may begin with white space, when a document is edited as when it is read.
SELECT '[1, 2]'::jsonb #> '{" 1"}', jsonb_set('[1, 2]', '{" 1"}', '5'), '[1, 2]'::jsonb #- '{" 1"}';
SELECT jsonb_insert('[1, 2]', '{2147483647}', '5', true);
