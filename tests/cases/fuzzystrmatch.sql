-- Edit distances and Soundex codes.
CREATE EXTENSION fuzzystrmatch;
SELECT levenshtein('GUMBO', 'GAMBOL'), levenshtein('GUMBO', 'GAMBOL', 2, 1, 1), levenshtein('', 'äb'), levenshtein('abc', '', 1, 5, 1);
SELECT levenshtein_less_equal('extensive', 'exhaustive', 2), levenshtein_less_equal('extensive', 'exhaustive', 4), levenshtein('a', NULL);
SELECT soundex('hello world!'), soundex('Anne'), soundex('Ashcraft'), soundex('Pfister'), soundex('12'), difference('Anne', 'Andrew');
SELECT levenshtein(repeat('a', 256), 'b');
