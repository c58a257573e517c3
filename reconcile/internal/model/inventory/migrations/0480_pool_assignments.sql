-- The pool whose policy created an assignment. Its origin is 'hand', so the previous release treats it as an operator's.
ALTER TABLE mesh.assignments ADD COLUMN pool text NOT NULL DEFAULT '';
ALTER TABLE mesh.drained_assignments ADD COLUMN pool text NOT NULL DEFAULT '';
