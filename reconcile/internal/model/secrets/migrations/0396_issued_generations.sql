-- How often a secret that is derived from the mesh's key was rotated.
CREATE TABLE mesh.issued_generations (
  name text PRIMARY KEY,
  generation integer NOT NULL
);
