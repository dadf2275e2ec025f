-- A check whose condition is a constant without a type is read as a boolean.
CREATE TABLE anything (id int CHECK ('true') CHECK (NULL));
INSERT INTO anything VALUES (1) RETURNING id;
CREATE TABLE nothing (id int CHECK ('no'));
INSERT INTO nothing VALUES (1);
CREATE TABLE wrong (id int CHECK ('perhaps'));
