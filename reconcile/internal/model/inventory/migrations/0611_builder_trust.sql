-- The builder no longer has the setting trust, and a change of an assignment refuses a setting that its manifest lacks.
-- Earlier manifests have a default for it, so pinned ones and the previous controller still work.
UPDATE assignments SET settings = settings - 'trust' WHERE module = 'builder' AND settings ? 'trust';
UPDATE drained_assignments SET settings = settings - 'trust' WHERE module = 'builder' AND settings ? 'trust';
