-- Has a row if the mesh was installed before the safe defaults existed. Its modules then keep the defaults of
-- their module.json.
CREATE TABLE legacy_defaults (
  singleton boolean PRIMARY KEY DEFAULT true CHECK (singleton)
);

INSERT INTO legacy_defaults SELECT true WHERE EXISTS (SELECT FROM nodes);
