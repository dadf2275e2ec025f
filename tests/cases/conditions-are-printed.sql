-- The conditions of policies and triggers are printed with their casts, and with the layout of a query for their subqueries.
CREATE TABLE doc (id int, owner text, code varchar(5), shared bool);
CREATE TABLE reader (doc_id int, who text);
CREATE POLICY listed ON doc USING (id IN (SELECT doc_id FROM reader WHERE who = current_user) OR EXISTS (SELECT 1 FROM reader WHERE who = owner));
CREATE POLICY own ON doc USING (doc.id = (SELECT current_setting('app.id')::int) AND CASE WHEN shared THEN true ELSE current_user = 'a' END);
CREATE POLICY recent ON doc FOR INSERT WITH CHECK (id > (SELECT max(id) FROM doc));
SELECT policyname, qual, with_check FROM pg_policies ORDER BY 1;
CREATE FUNCTION pass() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NEW; END';
CREATE TRIGGER a BEFORE UPDATE ON doc FOR EACH ROW WHEN (OLD.owner IS DISTINCT FROM NEW.owner AND NEW.code = 'a') EXECUTE FUNCTION pass();
CREATE TRIGGER b BEFORE UPDATE ON doc FOR EACH ROW WHEN (OLD.* IS DISTINCT FROM NEW.*) EXECUTE FUNCTION pass();
CREATE TRIGGER c BEFORE UPDATE ON doc FOR EACH ROW WHEN (NEW.shared) EXECUTE FUNCTION pass();
SELECT pg_get_triggerdef(oid), pg_get_triggerdef(oid, true) FROM pg_trigger ORDER BY tgname;
SELECT action_condition FROM information_schema.triggers ORDER BY trigger_name;
