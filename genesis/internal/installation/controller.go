package installation

import (
	"encoding/json"
	"errors"
	"os"

	"github.com/mesh-control/mesh/genesis/internal/servers"
	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/reconcile"
	"github.com/mesh-control/mesh/schema"
)

// ControllerConfig returns the configuration for running controller code inside the installer.
func (in *Installation) ControllerConfig() (reconcile.Config, error) {
	databases, err := in.Servers.Databases()
	if err != nil {
		return reconcile.Config{}, err
	}
	broker, err := in.Servers.ControllerBrokerConfig()
	if err != nil {
		return reconcile.Config{}, err
	}
	certificate, key, err := in.Keys.EnsureCertificate("controller", append(in.Servers.ListenIPs(), pki.ControllerName)...)
	if err != nil {
		return reconcile.Config{}, err
	}
	// Append the CA's key, so that the controller can renew its own certificate.
	if key, err = in.Keys.CA.AppendCAKey(key); err != nil {
		return reconcile.Config{}, err
	}
	return reconcile.Config{
		Mesh: in.Mesh, Database: databases.Controller, Broker: broker,
		Admin: in.Servers.Backend().BrokerAdmin(), BrokerAddress: in.Servers.BrokerAddress(),
		Certificate: certificate, Key: key, DeclarationKey: in.Keys.Declaration, RegistryKey: in.Keys.Registry,
	}, nil
}

// ControlPlaneSecrets returns the secrets of the controller and the catalogue. The installer supplies them
// because they must match the database roles, broker accounts and CA that it created.
func (in *Installation) ControlPlaneSecrets(config reconcile.Config) ([]reconcile.GivenSecret, error) {
	declarationKey, err := os.ReadFile(in.Layout().KeyFile("signing-declaration.pem"))
	if err != nil {
		return nil, err
	}
	registryKey, err := os.ReadFile(in.Layout().KeyFile("signing-registry.pem"))
	if err != nil {
		return nil, err
	}
	broker, err := in.Servers.BrokerCredential(servers.ControllerAccount, in.Keys.ControllerAccount)
	problems := []error{err}
	credential := func(c schema.Credential) []byte {
		text, err := json.Marshal(c)
		problems = append(problems, err)
		return text
	}
	secrets := []reconcile.GivenSecret{
		{Module: "controller", Name: "database", Value: credential(in.Servers.ControllerDatabase())},
		{Module: "controller", Name: "broker", Value: credential(broker)},
		{Module: "controller", Name: "broker-admin", Value: credential(config.Admin.Credential())},
		{Module: "controller", Name: "certificate", Value: config.Certificate},
		{Module: "controller", Name: "certificate-key", Value: config.Key},
		{Module: "controller", Name: "declaration-key", Value: declarationKey},
		{Module: "controller", Name: "registry-key", Value: registryKey},
		{Module: "catalogue", Name: "database", Value: credential(in.Servers.CatalogueDatabase())},
	}
	return secrets, errors.Join(problems...)
}
