package pki

import (
	"crypto/ed25519"
	"crypto/hkdf"
	"crypto/sha256"
	"fmt"
)

// builderSigning is the HKDF info for the signing key. Deriving a separate key ensures that the builder never
// uses one key for both sealing and signing.
const builderSigning = "mesh-builder-signing/1"

// BuilderSigningKey derives a builder's provenance signing key from its 32-byte private sealing key; see
// [NewSealingKey].
func BuilderSigningKey(private []byte) (ed25519.PrivateKey, error) {
	if len(private) != 32 {
		return nil, fmt.Errorf("derive builder signing key: private key has %d bytes, want 32", len(private))
	}
	seed, err := hkdf.Key(sha256.New, private, nil, builderSigning, ed25519.SeedSize)
	if err != nil {
		return nil, fmt.Errorf("derive builder signing key: %w", err)
	}
	return ed25519.NewKeyFromSeed(seed), nil
}
