package moduleversion

import (
	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/schema"
)

// KeyChange holds a node's old private and new public sealing key.
type KeyChange struct {
	Node                  string
	OldPrivate, NewPublic []byte
}

// Reseal returns a value for the new key, with the same [NodeSecret.ValueID]. It leaves a value that the old key does not open.
func (c KeyChange) Reseal(sealed schema.Sealed) (schema.Sealed, error) {
	value, err := pki.Open(c.OldPrivate, sealed)
	if err != nil {
		return sealed, nil //nolint:nilerr // it is another node's, or was already unusable
	}
	old, _ := pki.ParseSealInfo(sealed.Info)
	info := pki.SealInfo(old.Mesh, old.Node, pki.KeyFingerprint(c.NewPublic), old.Module, old.Secret, NodeSecret{Sealed: sealed}.ValueID())
	return pki.Seal(c.NewPublic, info, value)
}

// ResealRecord applies [KeyChange.Reseal] to the secrets of the node's replica.
func (c KeyChange) ResealRecord(record *Record) error {
	secrets := record.Replicas[c.Node].Secrets
	for name, secret := range secrets {
		var err error
		if secret.Sealed, err = c.Reseal(secret.Sealed); err != nil {
			return err
		}
		secrets[name] = secret
	}
	return nil
}
