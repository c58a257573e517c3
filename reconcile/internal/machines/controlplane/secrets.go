package controlplane

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/internal/install/external"
	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/data/backup"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/schema"
)

// meshKeys holds the installer's keys and passwords. They come from the database, so changing the control plane
// does not need the first machine.
type meshKeys struct {
	backup.Installation
	services external.Services
}

func (k meshKeys) file(name string) []byte { return k.Files["genesis/keys/"+name] }

func (config Config) readKeys(ctx context.Context, q inventory.Queryer) (meshKeys, error) {
	installation, err := config.Installation(ctx, q)
	if err != nil {
		return meshKeys{}, err
	}
	services, err := external.Decode(installation.Files[external.File])
	if err != nil {
		return meshKeys{}, err
	}
	if missing := services.Missing(); len(missing) > 0 {
		return meshKeys{}, &api.Error{
			Code:    api.CodeBlocked,
			Message: "the mesh was installed without " + strings.Join(missing, ", ") + ", so its control plane depends on " + installation.Node,
			Remedy:  "run mesh-genesis move on " + installation.Node + "; see docs/operations/high-availability.md",
		}
	}
	return meshKeys{installation, services}, nil
}

type secret struct{ module, name, value string }

func (config Config) give(ctx context.Context, tx pgx.Tx, node string, secrets []secret) error {
	for _, s := range secrets {
		if err := config.Secrets.Give(ctx, tx, node, s.module, s.name, []byte(s.value)); err != nil {
			return err
		}
		if err := inventory.RestartForCredentials(ctx, tx, node, s.module); err != nil {
			return err
		}
	}
	return nil
}

// logins returns the secrets with which a member reaches the external servers.
func (k meshKeys) logins() []secret {
	encode := func(c schema.Credential) string {
		text, _ := json.Marshal(c) // strings and numbers always encode
		return string(text)
	}
	return []secret{
		{controllerModule, "database", encode(k.services.Database)},
		{controllerModule, "broker", encode(k.services.BrokerAccount(bus.ControllerName, string(k.file("controller-account"))))},
		{controllerModule, "broker-admin", encode(k.services.BrokerAdmin)},
		{catalogueModule, "database", encode(k.services.Database)},
		{inventory.RegistryModule, external.RegistrySecret, encode(k.services.S3)},
	}
}

// controllerKeys returns the signing keys, and a new certificate for a controller at address.
func (k meshKeys) controllerKeys(address string) ([]secret, error) {
	ca, err := pki.LoadCA(k.file("ca.pem"), k.file("ca-key.pem"))
	if err != nil {
		return nil, fmt.Errorf("read the installation's keys: %w", err)
	}
	certificate, key, err := ca.Issue(controllerModule, []string{"127.0.0.1", address, pki.ControllerName})
	if err != nil {
		return nil, err
	}
	key, err = ca.AppendCAKey(key) // lets the controller renew its certificate
	return []secret{
		{controllerModule, "certificate", string(certificate)},
		{controllerModule, "certificate-key", string(key)},
		{controllerModule, "declaration-key", string(k.file("signing-declaration.pem"))},
		{controllerModule, "registry-key", string(k.file("signing-registry.pem"))},
	}, err
}
