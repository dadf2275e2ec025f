-- Back references, the greediness of fixed bounds, and subexpression numbers in regular expressions.
SELECT '22' ~ '(^\d)\1', '23' ~ '(^\d)\1', 'x22' ~ '(^\d)\1', 'aa' ~ '(a(?=a))\1', 'aa' ~ '(\ma)\1';
SELECT regexp_match('ababa', '((a)b)\1(a)'), regexp_match('aaaaaaab', '(a)(\1\1)\2\2b'), 'aaaaab' ~ '(a)(\1\1)\2\2b';
SELECT 'aA' ~* '(a)\1', 'aA' ~ '(\w)\1', 'éÉ' ~ '(?i)(é)\1', 'aA' ~* '(?c)(\w)\1', 'ab' ~* '(\w)\1';
SELECT regexp_replace('The the THE end', '\m(\w+)(?: \1)+\M', '\1', 'gi'), regexp_like('aA', '(\w)\1', 'ic');
SELECT regexp_match('aaa', '(?:a+){1,1}?'), regexp_match('aabbb', 'a{2,2}?b+'), regexp_match('aabbb', 'a{2,2}b+?');
SELECT regexp_match('abbb', '(a){1,1}?(b+)'), regexp_match('abbb', '(a){1,1}(b+?)'), regexp_match('aabbb', 'a{2}b+?');
SELECT substring('foobar' SIMILAR 'f#"o+#"bar' ESCAPE '#'), substring('foobar' SIMILAR '%#"o_b#"%' ESCAPE '#');
SELECT regexp_substr('abc', 'b', 1, 1, '', 1), regexp_instr('abc', 'b', 1, 1, 0, '', 1), regexp_substr('abc', 'b', 1, 1, '', 2);
