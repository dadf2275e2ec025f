-- Functions without parentheses in FROM.
SELECT "current_date" = current_date FROM current_date;
SELECT d = current_date, u = current_user FROM current_date d, current_user AS x (u);
SELECT count(*) FROM session_user JOIN localtimestamp ON true;
CREATE VIEW v AS SELECT "current_date" FROM CURRENT_DATE "current_date"("current_date");
SELECT "current_date" = current_date FROM v;
CREATE TABLE "current_date" AS SELECT 1 AS a;
SELECT * FROM "current_date";
SELECT extract(year FROM current_date) > 2000;
