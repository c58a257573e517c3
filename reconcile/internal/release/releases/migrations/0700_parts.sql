-- The digests of the parts that an unfinished release sends or has replaced. Its progress refers to them by position.
ALTER TABLE mesh.releases ADD COLUMN parts text[];
