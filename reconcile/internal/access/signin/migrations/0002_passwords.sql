-- An invitation is a link that also sets the operator's password.
ALTER TABLE mesh.signin_links ADD COLUMN invitation boolean NOT NULL DEFAULT false;

-- Argon2id hashes with their costs. Like a session, a row is valid only while the operator has operator_token.
CREATE TABLE mesh.signin_passwords (
  operator text PRIMARY KEY REFERENCES mesh.operators ON DELETE CASCADE,
  operator_token bytea NOT NULL,
  salt bytea NOT NULL,
  hash bytea NOT NULL,
  memory_kib integer NOT NULL,
  passes integer NOT NULL
);
