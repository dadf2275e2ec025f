-- The class `word`, escapes of other letters and of surrogates, and bounds in the expanded syntax.
SELECT 'a' ~ '[[:word:]]', '_' ~ '[[:word:]]', '-' ~ '[[:word:]]', '-' ~ '[^[:word:]]';
SELECT 'é' ~ '\é', 'é' ~ '[\é]', 'É' ~* '\é', 'e' ~ '\é';
SELECT 'a' ~ '\q';
SELECT regexp_replace('a😀b', '[\uD83C-\uDBFF\uDC00-\uDFFF]', '', 'g'), regexp_replace('a😀b', '\uD83D\uDE00|b', '', 'g');
SELECT 'a' ~ '\uD800', 'a' ~ '[^\uD800-\uDFFF]', 'a' ~ '[\u0020-\uD800]', '😀' ~ '[\uDFFF-\x7FFFFFFE]', 'a' ~ '\x110000';
SELECT chr(57344) ~ '[^\x20-\uD7FF\uE000-\uFFFD]', chr(1) ~ '[^\x20-\uD7FF\uE000-\uFFFD]';
SELECT 'a' ~ '[\uDFFF-\uD800]';
SELECT 'a' ~ '\x7FFFFFFF';
SELECT 'aa' ~ '(?x) ^ a{ 2 } $', 'a{2}' ~ '(?x) ^ a{ 2 } $', 'a{ 2}' ~ '^a{ 2}$';
