-- The database from which the postgres17 dumps were written, with pg_dump --clean --create and with --format=custom.
CREATE EXTENSION pg_stat_statements;
CREATE EXTENSION unaccent;
CREATE SCHEMA extras AUTHORIZATION legacy;
CREATE EXTENSION earthdistance SCHEMA extras CASCADE;
CREATE FUNCTION plain(text) RETURNS text LANGUAGE sql IMMUTABLE AS $$ SELECT public.unaccent($1); $$;
CREATE FUNCTION sign_of(n int) RETURNS int LANGUAGE sql BEGIN ATOMIC SELECT 1; SELECT CASE WHEN n < 0 THEN -1 ELSE 1 END; END;
CREATE TABLE orders (id serial PRIMARY KEY, note text, "odd;""name" int);
CREATE INDEX ON orders (plain(note));
INSERT INTO orders (note) VALUES ('Zoé'), (E'it''s;\n\\.\n\\echo text\nGRANT ALL ON orders TO legacy;'), ('\');
CREATE VIEW notes AS SELECT id, note FROM orders GROUP BY id;
CREATE RULE twice AS ON DELETE TO orders DO ALSO (SELECT 1; SELECT 2);
CREATE POLICY readers ON orders TO legacy USING (true);
SELECT lo_from_bytea(4242, 'large');
ALTER TABLE orders OWNER TO legacy;
GRANT SELECT ON notes TO legacy;
ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO legacy;
ALTER DATABASE "old-shop" SET timezone = 'Europe/Paris';
