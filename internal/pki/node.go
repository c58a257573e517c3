package pki

import (
	"fmt"

	"github.com/mesh-control/mesh/schema"
)

// accountSealInfo returns the context string (HPKE "info") for encrypting a node's broker credentials. It
// ties the ciphertext to one mesh, node and recipient key.
//
// The secret version is left empty, because each join creates new credentials and delivers them immediately.
func accountSealInfo(mesh, node, recipient string) string {
	return SealInfo(mesh, node, recipient, "node", "broker", "")
}

// SealAccount seals the broker account of a node to its X25519 public key.
func SealAccount(public []byte, mesh, node string, plaintext []byte) (schema.Sealed, error) {
	return Seal(public, accountSealInfo(mesh, node, KeyFingerprint(public)), plaintext)
}

// OpenAccount decrypts a node's broker account. It rejects values sealed for another node or field.
func OpenAccount(private []byte, mesh, node string, sealed schema.Sealed) ([]byte, error) {
	if sealed.Info != accountSealInfo(mesh, node, sealed.Recipient) {
		return nil, fmt.Errorf("%w: the encrypted value is not labelled as the broker account of node %s", ErrOpen, node)
	}
	return Open(private, sealed)
}
