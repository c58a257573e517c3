-- Runs in each database after pg_upgrade, which copies indexes as they are. Another release of ICU or the C library may sort text or
-- change its case differently. PostgreSQL cannot tell which indexes that affects, because initdb has recorded the new versions of the
-- predefined collations. Every index with a collation, an expression or a condition is therefore rebuilt.
SELECT format('REINDEX INDEX %s', indexrelid::regclass)
FROM pg_index JOIN pg_class c ON c.oid = indexrelid
WHERE relkind = 'i' AND relpersistence <> 't' AND indisvalid AND relnamespace <> 'pg_catalog'::regnamespace
  AND (indexprs IS NOT NULL OR indpred IS NOT NULL OR 0 <> ANY (indcollation::oid[])
    -- Composite and range types have collations that the index does not list.
    OR EXISTS (SELECT FROM pg_attribute JOIN pg_type t ON t.oid = atttypid
               WHERE attrelid = indrelid AND attnum = ANY (indkey::int2[]) AND (typcategory IN ('A', 'C', 'R') OR typname = 'jsonb')))
\gexec

SELECT format('ALTER COLLATION %s REFRESH VERSION', oid::regcollation)
FROM pg_collation WHERE collversion <> pg_collation_actual_version(oid)
\gexec

SELECT format('ALTER DATABASE %I REFRESH COLLATION VERSION', datname)
FROM pg_database WHERE datname = current_database() AND datcollversion <> pg_database_collation_actual_version(oid)
\gexec

-- The extension must not stay: a module's own login could not restore a dump that has it.
BEGIN;
CREATE EXTENSION IF NOT EXISTS amcheck SCHEMA pg_catalog;
SELECT format('SELECT %s.bt_index_check(%s::regclass, true)', extnamespace::regnamespace, indexrelid)
FROM pg_extension, pg_index JOIN pg_class c ON c.oid = indexrelid JOIN pg_am a ON a.oid = relam
WHERE extname = 'amcheck' AND amname = 'btree' AND relkind = 'i' AND relpersistence <> 't' AND indisvalid
\gexec
ROLLBACK;

-- pg_upgrade does not copy the planner's statistics.
ANALYZE;
