-- Back references, the greediness of fixed bounds, and subexpression numbers in regular expressions.
SELECT '22' ~ '(^\d)\1', '23' ~ '(^\d)\1', 'x22' ~ '(^\d)\1', 'aa' ~ '(a(?=a))\1', 'aa' ~ '(\ma)\1';
SELECT regexp_match('ababa', '((a)b)\1(a)'), regexp_match('aaaaaaab', '(a)(\1\1)\2\2b'), 'aaaaab' ~ '(a)(\1\1)\2\2b';
