-- For each ACME directory, the URL of the mesh's account, and the key ID of its external account binding.
ALTER TABLE acme_account ADD COLUMN urls jsonb NOT NULL DEFAULT '{}', ADD COLUMN binding_ids jsonb NOT NULL DEFAULT '{}';

ALTER TABLE ingress_certificates
  ADD COLUMN check_at timestamptz NOT NULL DEFAULT mesh_now() + interval '6 hours', -- when to request renewal information
  ADD COLUMN known_to text NOT NULL DEFAULT '';                                     -- the directory that has returned some
