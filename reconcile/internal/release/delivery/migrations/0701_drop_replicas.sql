-- phase: finishing
-- node_parts replaces this index of the declarations, which release 0.6 still reads.
DROP FUNCTION mesh.index_replicas CASCADE;
DROP TABLE mesh.replicas;
