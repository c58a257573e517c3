// Package provenance creates and verifies build provenance: an in-toto Statement v1 with a SLSA Provenance v1
// predicate, in a DSSE envelope signed with the builder's Ed25519 key. The statement also covers the digests
// of the bundles' SBOMs.
//
// The Ed25519 signing key is derived from the builder's key with HKDF-SHA256, and the controller stores the public key.
//
// Statements and SBOMs are OCI referrers of the manifest. They use the tag schema, because Distribution has no
// referrers API. They are uploaded before the manifest and do not affect its digest. A second build of the same
// manifest adds a second statement.
//
// Each artifact type has these layers:
//
//   - application/vnd.in-toto+json: One application/vnd.dsse.envelope.v1+json, with the annotation
//     in-toto.io/predicate-type.
//   - application/vnd.cyclonedx+json: One CycloneDX 1.6 document per bundle, titled with its name.
//
// In an SBOM, build-only dependencies have the scope excluded. SBOMs are reproducible, use the commit's time, and are
// signed by digest as byproducts. A bundle has one for each platform; those after the first have names such as
// server.linux-arm64.
package provenance
