// Package provenance creates and verifies build provenance: an in-toto Statement v1 with a SLSA Provenance v1
// predicate, in a DSSE envelope signed with the builder's Ed25519 key. The statement also covers the digests
// of the bundles' SBOMs.
package provenance
