-- The line ends of Base64, and escapes for code points that a text cannot hold.
SELECT n, length(encode(repeat('a', n)::bytea, 'base64')) FROM unnest(ARRAY[0, 56, 57, 58, 113, 114]) n ORDER BY n;
SELECT unistr('a\0000b');
SELECT unistr('\+110000');
