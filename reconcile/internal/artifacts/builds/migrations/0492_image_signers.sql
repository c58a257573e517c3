-- The public keys of which one must have signed each external image under a prefix.
CREATE TABLE mesh.image_signers (
  prefix text NOT NULL,
  fingerprint text NOT NULL,
  public_key text NOT NULL,
  PRIMARY KEY (prefix, fingerprint)
);
