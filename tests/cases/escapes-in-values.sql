-- Escapes in the text of arrays and of json.
SELECT ('{\NULL}'::text[])[1] IS NULL, '{N\ULL,nul\l,"NULL", null ,NULL}'::text[];
