-- Has a row if the mesh was installed before providers without TLS were refused at public addresses.
CREATE TABLE legacy_plaintext (
  singleton boolean PRIMARY KEY DEFAULT true CHECK (singleton)
);

INSERT INTO legacy_plaintext SELECT true WHERE EXISTS (SELECT FROM nodes);
