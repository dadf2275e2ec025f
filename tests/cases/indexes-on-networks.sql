-- Indexes find the subnets and the supernets of an address, and the arrays that equal one.
CREATE TABLE nets (id int PRIMARY KEY, ip inet, net cidr, tags text[]);
INSERT INTO nets SELECT i, set_masklen('10.0.0.0'::inet + i * 37, 32 - i % 13), network(set_masklen('10.0.0.0'::inet + i * 91, 32 - i % 11)),
    ARRAY['a' || i % 500, 'b' || i % 7] FROM generate_series(1, 4000) i;
INSERT INTO nets VALUES (-1, '0.0.0.0/0', '0.0.0.0/0', '{}'), (-2, '::/0', '::/0', '{NULL}'), (-3, '2001:db8::1/64', '2001:db8::/32', '{b1,a1}'),
    (-4, '255.255.255.255', '255.255.255.255', '{a1,b1,b1}'), (-5, NULL, NULL, NULL), (-6, '2001:db8::7', '2001:db8::7', '{a1,NULL}');
CREATE INDEX ON nets (ip);
CREATE INDEX ON nets (net);
CREATE INDEX ON nets USING gin (tags);
VACUUM nets;
SELECT array_agg(id ORDER BY id) FROM nets WHERE ip << '10.0.4.0/24';
SELECT array_agg(id ORDER BY id) FROM nets WHERE ip <<= '10.0.4.77/24';
SELECT array_agg(id ORDER BY id) FROM nets WHERE '10.0.4.0/23' >> net;
SELECT array_agg(id ORDER BY id) FROM nets WHERE ip >>= '10.0.4.73';
SELECT array_agg(id ORDER BY id) FROM nets WHERE net >> '10.0.4.0/26';
SELECT array_agg(id ORDER BY id) FROM nets WHERE '10.0.9.9' <<= net;
SELECT array_agg(id ORDER BY id) FROM nets WHERE ip && '10.0.4.128/25';
SELECT array_agg(id ORDER BY id) FROM nets WHERE net >>= '2001:db8::7' OR ip <<= '255.255.255.255';
SELECT array_agg(id ORDER BY id) FROM nets WHERE ip << '::/0';
SELECT count(*) FROM nets WHERE NOT ip <<= '10.0.4.0/24';
SELECT id FROM nets WHERE ip <<= '10.0.4.0/22' ORDER BY ip DESC LIMIT 3;
SELECT id FROM nets WHERE net >>= '10.0.9.9' ORDER BY net DESC LIMIT 2;
SELECT array_agg(id ORDER BY id) FROM nets WHERE tags = '{a1,b1}';
SELECT array_agg(id ORDER BY id) FROM nets WHERE tags = '{}' OR '{a1,NULL}' = tags OR tags = '{b1,a1}';
