-- A small number of each node's own, from which its address on the private network follows. It is
-- not given again to another: what was told of a node that is gone never points at a newer one.
ALTER TABLE nodes ADD COLUMN number int NOT NULL GENERATED ALWAYS AS IDENTITY UNIQUE;
