-- pg_size_bytes computes exactly, up to the limits of bigint.
SELECT pg_size_bytes('9007199254740993'), pg_size_bytes('9223372036854775807'), pg_size_bytes('-8192 PB');
SELECT pg_size_bytes('.5kb'), pg_size_bytes('1.kB'), pg_size_bytes('+1e1 b'), pg_size_bytes('-1.5'), pg_size_bytes('8000.1 PB');
SELECT pg_size_bytes('9223372036854775807.5');
SELECT pg_size_bytes('8192 PB');
SELECT pg_size_bytes('1e1000000000000');
SELECT pg_size_bytes('.');
SELECT pg_size_bytes('kB');
