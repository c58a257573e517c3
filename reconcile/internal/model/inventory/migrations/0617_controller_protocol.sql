-- The lowest protocol that a controller must have to be deployed. It rises when a rollback window closes.
CREATE TABLE controller_protocol (
  one boolean PRIMARY KEY DEFAULT true CHECK (one),
  lowest integer NOT NULL
);
