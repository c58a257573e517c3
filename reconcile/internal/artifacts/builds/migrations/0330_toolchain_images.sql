-- The toolchain images that each module's current manifest was built with.
CREATE TABLE toolchain_images (
  module text PRIMARY KEY,
  manifest text NOT NULL, -- the row is obsolete once the module has another manifest
  digests jsonb NOT NULL, -- by image reference
  recorded_at timestamptz NOT NULL
);
