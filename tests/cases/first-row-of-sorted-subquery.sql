-- LIMIT 1 in a correlated subquery takes the first row of a sorted subquery in its FROM.
CREATE TABLE users (id int);
CREATE TABLE posts (user_id int, score int, title text);
INSERT INTO users VALUES (1), (2), (3);
INSERT INTO posts VALUES (1, 1, 'low'), (1, 9, 'high'), (1, 5, 'middle'), (2, 3, 'low'), (2, 7, 'high'), (2, 4, 'middle');
SELECT id, (SELECT title FROM (SELECT * FROM posts WHERE user_id = users.id ORDER BY score DESC) p LIMIT 1) FROM users ORDER BY id;
SELECT id, (SELECT * FROM (SELECT title FROM posts WHERE user_id = users.id ORDER BY score DESC) p LIMIT 1) FROM users ORDER BY id;
SELECT id, (SELECT title FROM (SELECT * FROM posts WHERE user_id = users.id ORDER BY score DESC) p WHERE score < 6 LIMIT 1) FROM users ORDER BY id;
SELECT id, (SELECT title FROM (SELECT * FROM posts ORDER BY score DESC) p WHERE user_id = users.id LIMIT 1) FROM users ORDER BY id;
