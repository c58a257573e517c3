package controlplane

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/internal/external"
	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/inventory"
	"github.com/mesh-control/mesh/schema"
)

// meshKeys holds the installer's keys and passwords. They come from the database, so adding a member does not
// need the first machine.
type meshKeys struct {
	files    map[string][]byte
	services external.Services
}

func (k meshKeys) file(name string) []byte { return k.files["genesis/keys/"+name] }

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
			Message: "the mesh was installed without " + strings.Join(missing, ", ") + ", so a second control plane would still depend on " + installation.Node,
			Remedy:  "run mesh-genesis move on " + installation.Node + "; see docs/operations/high-availability.md",
		}
	}
	return meshKeys{installation.Files, services}, nil
}

type secret struct {
	module, name string
	value        []byte
}

// secretsFor returns the secrets of a member, with a new controller certificate for its address.
func (k meshKeys) secretsFor(address string) ([]secret, error) {
	ca, err := pki.LoadCA(k.file("ca.pem"), k.file("ca-key.pem"))
	if err != nil {
		return nil, fmt.Errorf("read the installation's keys: %w", err)
	}
	certificate, key, err := ca.Issue(controllerModule, []string{"127.0.0.1", address, pki.ControllerName})
	if err != nil {
		return nil, err
	}
	key, err = ca.AppendCAKey(key) // lets the controller renew its certificate
	problems := []error{err}
	encode := func(c schema.Credential) []byte {
		text, err := json.Marshal(c)
		problems = append(problems, err)
		return text
	}
	secrets := []secret{
		{controllerModule, "database", encode(k.services.Database)},
		{controllerModule, "broker", encode(k.services.BrokerAccount(bus.ControllerName, string(k.file("controller-account"))))},
		{controllerModule, "broker-admin", encode(k.services.BrokerAdmin)},
		{controllerModule, "certificate", certificate},
		{controllerModule, "certificate-key", key},
		{controllerModule, "declaration-key", k.file("signing-declaration.pem")},
		{controllerModule, "registry-key", k.file("signing-registry.pem")},
		{catalogueModule, "database", encode(k.services.Database)},
		{inventory.RegistryModule, external.RegistrySecret, encode(k.services.S3)},
	}
	return secrets, errors.Join(problems...)
}
