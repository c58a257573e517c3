package servers

import (
	"slices"

	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/schema"
)

// applySafeDefaults makes the installer's declaration use the defaults that the controller will use. It adds a
// certificate for PostgreSQL, which the controller replaces with its own without a restart.
func (f containerFoundation) applySafeDefaults(input *compose.Input, seal func(module, name string, value []byte) (schema.Sealed, error)) error {
	input.Mesh.LegacyDefaults = !f.Keys.HasSafeDefaults()
	certificate, key, err := f.Keys.CA.Issue("postgres", f.ListenIPs())
	if err != nil {
		return err
	}
	sealed, err := seal("postgres", "secret.tls", slices.Concat(certificate, key))
	if err != nil {
		return err
	}
	input.Secrets = append(input.Secrets, compose.Secret{Module: "postgres", Name: "tls", Sealed: sealed})
	return nil
}
