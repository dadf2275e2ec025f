SELECT crypt('a', '$1$b');
CREATE EXTENSION pgcrypto;
-- Passwords.
SELECT crypt(password, salt) FROM unnest(ARRAY['', 'secret', 'größe €', repeat('0123456789', 7) || 'ab', repeat('0123456789', 9), NULL]) AS password,
    unnest(ARRAY['$2a$04$RQiOJ.3ELirrXwxIZY8q0Z', '$1$Szzz0yzz', '$1$', '$1$ab$cd', '$1$more than eight']) AS salt ORDER BY password COLLATE "C", salt COLLATE "C";
SELECT left(gen_salt('bf'), 7), left(gen_salt('BF', 12), 7), length(gen_salt('bf', 0)), left(gen_salt('md5'), 3), length(gen_salt('md5', 1000)), gen_salt(NULL);
SELECT gen_salt('bf', 3);
SELECT gen_salt('md5', 5);
SELECT gen_salt('sha');
SELECT crypt('a', '');
SELECT crypt('a', '$2a$06$short');
SELECT crypt('a', '$2a$03$RQiOJ.3ELirrXwxIZY8q0O');
SELECT crypt('a', '$2a$32$RQiOJ.3ELirrXwxIZY8q0O');
SELECT crypt('a', '$2a$04$RQiOJ.3ELirrXwxIZY8q€');
SELECT crypt('a', 1);
CREATE TABLE accounts (id int PRIMARY KEY, password varchar(60) DEFAULT crypt('first', gen_salt('bf', 4)), secret bytea);
INSERT INTO accounts (id) SELECT generate_series(1, 20);
UPDATE accounts SET password = crypt('second', gen_salt('md5')) WHERE id > 15;
SELECT count(DISTINCT password), count(*) FILTER (WHERE password = crypt('first', password)), count(*) FILTER (WHERE password = crypt('second', password)) FROM accounts;
DROP EXTENSION pgcrypto;
SET statement_timeout = 200;
SELECT crypt('a', gen_salt('bf', 31));
RESET statement_timeout;
-- Raw ciphers.
SELECT encrypt_iv('sixteen bytes...and sixteen more', key, 'iv', cipher) AS sealed, decrypt(encrypt('sixteen bytes...', key, cipher), key, cipher)
FROM unnest(ARRAY['', 'key', 'seventeen bytes..', 'a key that is longer than thirty-two bytes']::bytea[]) AS key,
    unnest(ARRAY['aes', 'AES-ecb', 'rijndael-cbc/pad:none']) AS cipher ORDER BY key, cipher COLLATE "C";
SELECT encrypt('', 'key', 'aes'), decrypt_iv(encrypt_iv('odd', 'key', 'an iv that is longer than a block', 'aes'), 'key', 'an iv that is lo', 'aes');
SELECT encrypt('odd', 'key', 'aes/pad:none');
SELECT decrypt(encrypt('odd', 'key', 'aes'), 'other', 'aes');
SELECT decrypt('', 'key', 'aes');
SELECT encrypt('a', 'key', 'aes-ofb');
SELECT encrypt('a', 'key', 'aes/unknown:1');
-- Armor.
SELECT armor(''), armor(repeat('x', 57)::bytea), armor(repeat('y', 100)::bytea), dearmor(E'before\r\n-----BEGIN PGP MESSAGE-----\r\nComment: c\r\n\r\ndGVz\r\ndA==\r\n  =+G7Q\r\n-----END PGP MESSAGE-----');
SELECT dearmor(replace(armor('test'), 'dGVz', 'dGVy'));
-- OpenPGP.
SELECT options, bool_and(pgp_sym_decrypt(pgp_sym_encrypt(body, 'pw', options), 'pw', 'convert-crlf=0') = body)
FROM unnest(ARRAY['cipher-algo=aes256', 'compress-algo=1', 'compress-algo = 2, compress-level = 9', 'disable-mdc=1', 's2k-mode=0', 's2k-mode=1,s2k-digest-algo=md5,cipher-algo=aes192',
    'sess-key=1, s2k-cipher-algo=aes256', 's2k-count=1024', 'unicode-mode=1', 'convert-crlf=1']) AS options,
    unnest(ARRAY['', E'two\nlines', repeat('é', 93), repeat('x', 8378), repeat('x', 16378), repeat('long', 20000)]) AS body GROUP BY 1 ORDER BY options COLLATE "C";
UPDATE accounts SET secret = pgp_sym_encrypt('same', 'pw');
SELECT count(DISTINCT secret), max(length(secret)), min(pgp_sym_decrypt(secret, 'pw')), min(pgp_sym_decrypt_bytea(secret, 'pw')::text) FROM accounts;
SELECT pgp_sym_decrypt(pgp_sym_encrypt(E'a\nb', 'pw', 'convert-crlf=1'), 'pw', 'convert-crlf=1') = E'a\nb', pgp_sym_encrypt(NULL, 'pw');
SELECT pgp_sym_decrypt(secret, 'wrong') FROM accounts;
SELECT pgp_sym_decrypt(set_byte(secret, 45, get_byte(secret, 45) # 1), 'pw') FROM accounts;
SELECT pgp_sym_decrypt(substr(secret, 1, 50), 'pw') FROM accounts;
SELECT pgp_sym_decrypt('', 'pw');
SELECT pgp_sym_decrypt(pgp_sym_encrypt_bytea('\x00ff', 'pw'), 'pw');
SELECT pgp_sym_encrypt('a', '');
SELECT pgp_sym_encrypt('a', 'pw', 'unknown=1');
SELECT pgp_sym_encrypt('a', 'pw', 'cipher-algo=rot13');
SELECT pgp_sym_encrypt('a', 'pw', 's2k-count=100');
-- PostgreSQL wrote these messages.
SELECT 's2k-mode=3', pgp_sym_decrypt('\xc30d040703021a093ad3ec0ab77875d2380174ed4bad2a3f62f122317414efcb95a7836fedb624352d98ca3c314895d8f94c4f4c7921aa52eaf958881800ea4150abf0dcca77b6f9a6', 'pw');
SELECT 'cipher-algo=aes256, compress-algo=1', pgp_sym_decrypt('\xc30d0409030257227a6aa05cc0da7bd23d0172aee6e3f022708c46951d93bce12f103ba6ef8b448adef225dd7ed40a417daa35febdfd696437280fd285d8a3fe69ba6657d554aeff89be1aeb3287', 'pw');
SELECT 'sess-key=1, s2k-cipher-algo=aes192, s2k-digest-algo=md5, compress-algo=2', pgp_sym_decrypt('\xc31e04080301949ef13a415682b0694856358644a14654bb8d3c42d009c5c574d24301fbe4b54eb0769acfd839b35cd57f24a960fb937d0a98a5abdbd5b0e9d8742ac91f58596caae950b61b56719b216cd5a2d957c8e5fce0c488c7cb53c1ed543ce239ad', 'pw');
SELECT 'disable-mdc=1, s2k-mode=1', pgp_sym_decrypt('\xc30c04070102ab379a05f125e116c921ba9b6e9fc1a6eda9f988ac5c3b3fb88981f0b45fa98479d7ea99a06188e482d240', 'pw');
SELECT 's2k-mode=0', pgp_sym_decrypt('\xc30404070002d23801691cfdcffbe0090d25d9de4915c4a8224135c32c3be3ea1c1790ce9ec518d7e9be18acb0ed64e9538b911c114f39d302678bc4b3320bc0', 'pw');
-- A function that draws salts or tokens runs for each row, even if it is declared STABLE.
CREATE FUNCTION hashed(password text) RETURNS text LANGUAGE plpgsql STABLE AS $$ BEGIN RETURN crypt(password, gen_salt('bf', 4)); END $$;
CREATE FUNCTION sealed(secret text) RETURNS bytea LANGUAGE sql STABLE AS $$ SELECT pgp_sym_encrypt(secret, 'pw', 's2k-mode=1') $$;
CREATE FUNCTION token() RETURNS text LANGUAGE sql STABLE AS $$ SELECT gen_random_uuid()::text $$;
SELECT count(DISTINCT hashed((id % 2)::text)), count(DISTINCT sealed((id % 2)::text)), count(DISTINCT token()) FROM accounts;
UPDATE accounts SET password = hashed('same');
SELECT count(DISTINCT password), count(DISTINCT own) FROM (SELECT password, token() AS own FROM accounts) AS drawn;
CREATE TABLE sessions (id int, token text UNIQUE DEFAULT token());
INSERT INTO sessions (id) VALUES (1), (2), (3);
INSERT INTO sessions (id) SELECT generate_series(4, 6);
INSERT INTO sessions VALUES (7, token()), (8, token());
COPY sessions (id) FROM STDIN;
9
10
\.
ALTER TABLE sessions ADD other text DEFAULT token();
SELECT count(DISTINCT token), count(DISTINCT other) FROM sessions;
