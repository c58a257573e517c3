package apiclient

import (
	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/reconcile/api"
)

// RecoveryKey opens the secrets in a module's backup.
type RecoveryKey interface {
	DecryptSecret(module, name string, encrypted []byte) ([]byte, error)
}

// Reseal decrypts a module's secrets, and seals each to the node that needs it. It returns nil if there are none.
func Reseal(key RecoveryKey, module string, secrets []api.EscrowedSecret) (*api.ResealedSecrets, error) {
	if len(secrets) == 0 {
		return nil, nil
	}
	var out api.ResealedSecrets
	for _, secret := range secrets {
		value, err := key.DecryptSecret(module, secret.Name, secret.Encrypted)
		if err != nil {
			return nil, err
		}
		sealed, err := pki.Seal(secret.SealingKey, secret.Info, value)
		if err != nil {
			return nil, err
		}
		out.Sealed = append(out.Sealed, sealed)
	}
	return &out, nil
}
