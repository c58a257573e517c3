-- The provider through which DNS-01 challenges are answered, or NULL. Its credentials are in the secret store.
ALTER TABLE acme_account ADD COLUMN dns jsonb;
