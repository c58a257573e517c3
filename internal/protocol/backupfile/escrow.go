package backupfile

import "github.com/mesh-control/mesh/internal/protocol/escrow"

// DecryptSecret opens a module's secret that a host has encrypted to the key.
func (k Key) DecryptSecret(module, name string, encrypted []byte) ([]byte, error) {
	return escrow.Decrypt(k.identity, module, name, encrypted)
}
