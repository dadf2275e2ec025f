-- Edit distances and phonetic codes.
CREATE EXTENSION fuzzystrmatch;
SELECT levenshtein('GUMBO', 'GAMBOL'), levenshtein('GUMBO', 'GAMBOL', 2, 1, 1), levenshtein('', 'äb'), levenshtein('abc', '', 1, 5, 1);
SELECT levenshtein_less_equal('extensive', 'exhaustive', 2), levenshtein_less_equal('extensive', 'exhaustive', 4), levenshtein('a', NULL);
SELECT soundex('hello world!'), soundex('Anne'), soundex('Ashcraft'), soundex('Pfister'), soundex('12'), difference('Anne', 'Andrew');
SELECT levenshtein(repeat('a', 256), 'b');
CREATE TABLE names (name text);
INSERT INTO names SELECT unnest(string_to_array('Thompson,Knight,Whalen,Wright,Xavier,Aeneas,dumb,science,Schwartz,judge,laugh,though,signed,'
    'nation,watch,cyan,pier,Algiers,ichthyology,Caesar,Chianti,Michael,chorus,orchestra,McHugh,Czerny,focaccia,accident,Bacchus,Mac Gregor,'
    'Ghislane,Agnes,tagliaro,Gerben,danger,biaggi,Jose,San Jacinto,bajador,raj,cabrillo,Gallegos,Rogier,island,sugar,Holmsheim,Schenker,'
    'Schmidt,Artois,Thames,Wasserman,Witz,Arnow,Filipowicz,breaux,Zhao,pizza,Moskowitz,Rosochowaciec,Jackson,queer,Wałęsa,Müller,Петров,'
    ' Anne,4711,', ','));
INSERT INTO names VALUES (NULL);
SELECT name, metaphone(name, 10), metaphone(name, 2), dmetaphone(name), dmetaphone_alt(name), daitch_mokotoff(name) FROM names
    ORDER BY name COLLATE "C";
CREATE INDEX ON names (dmetaphone(name));
CREATE INDEX ON names USING gin (daitch_mokotoff(name));
SELECT name FROM names WHERE dmetaphone(name) = dmetaphone('Tomson') OR dmetaphone(name) = dmetaphone('Nite') ORDER BY 1;
SELECT name FROM names WHERE daitch_mokotoff(name) && daitch_mokotoff('Shvarts');
SELECT metaphone('', 0), metaphone('a', NULL);
SELECT metaphone('a', 0);
SELECT metaphone('a', 256);
SELECT metaphone(repeat('a', 256), 4);
