package servers

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/mesh-control/mesh/genesis/internal/keys"
	"github.com/mesh-control/mesh/genesis/internal/retry"
	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/internal/install/external"
	"github.com/mesh-control/mesh/internal/install/prerequisites"
	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/host"
	"github.com/mesh-control/mesh/schema"
)

// containerFoundation runs the registry, PostgreSQL and the broker as ordinary modules, from the manifests
// that the installer built. The installer and the controller declare identical containers for these servers,
// so the servers are not restarted when the controller takes over.
type containerFoundation struct{ *Foundation }

// Modules returns the modules that provide Mesh's own servers when those run in containers.
func (f *Foundation) Modules() []string {
	modules := []string{reconcile.RegistryModule}
	if !f.External.HasDatabase() {
		modules = append(modules, "postgres")
	}
	if !f.External.HasBroker() {
		modules = append(modules, "broker")
	}
	return modules
}

func (f containerFoundation) registryURL() string {
	return fmt.Sprintf("https://%s:%d", f.Address, prerequisites.RegistryPort)
}

func (f containerFoundation) BrokerAdmin() bus.Admin {
	if f.External.HasBroker() {
		return bus.NewAdmin(f.External.BrokerAdmin)
	}
	fingerprint, _ := f.Fingerprint(keys.BrokerServer) // cannot fail: the installer's "keys" phase already created the certificate
	return bus.Admin{
		URL:       fmt.Sprintf("https://127.0.0.1:%d", prerequisites.BrokerManagementPort),
		Addresses: fmt.Sprintf("%s:%d", f.Address, prerequisites.BrokerManagementPort), // in case an operator moves the port there
		User:      "admin", Password: f.Keys.BrokerAdmin, Fingerprints: []string{fingerprint},
	}
}

// assignments returns the assignments of the foundation modules to this node.
func (f containerFoundation) assignments() []api.Assignment {
	var all []api.Assignment
	for _, module := range f.Modules() {
		assignment := api.Assignment{Module: module, Node: f.Node}
		if module == reconcile.RegistryModule && f.External.HasS3() {
			assignment.Settings = external.RegistrySettings()
		}
		all = append(all, assignment)
	}
	return all
}

// foundationSecrets returns the secrets that the installer supplies to the foundation modules.
func (f containerFoundation) foundationSecrets() ([]reconcile.GivenSecret, error) {
	registryCertificate, registryKey, err := f.Keys.EnsureCertificate(keys.RegistryServer, f.ListenIPs()...)
	if err != nil {
		return nil, err
	}
	brokerCertificate, brokerKey, err := f.Keys.EnsureCertificate(keys.BrokerServer, f.ListenIPs()...)
	if err != nil {
		return nil, err
	}
	tokenKey, err := keys.PublicPEM(f.Keys.Registry)
	if err != nil {
		return nil, err
	}
	s3, err := json.Marshal(f.External.S3)
	if err != nil {
		return nil, err
	}
	secrets := []reconcile.GivenSecret{
		{Module: "registry", Name: "certificate", Value: registryCertificate},
		{Module: "registry", Name: "certificate-key", Value: registryKey},
		{Module: "registry", Name: "token-key", Value: tokenKey},
		{Module: "registry", Name: external.RegistrySecret, Value: s3},
		{Module: "postgres", Name: "superuser", Value: []byte(f.Keys.Superuser)},
		{Module: "broker", Name: "certificate", Value: brokerCertificate},
		{Module: "broker", Name: "certificate-key", Value: brokerKey},
		{Module: "broker", Name: "admin", Value: []byte("RABBITMQ_DEFAULT_PASS=" + f.Keys.BrokerAdmin + "\n")},
	}
	return slices.DeleteFunc(secrets, func(s reconcile.GivenSecret) bool { return !slices.Contains(f.Modules(), s.Module) }), nil
}

// Declaration returns a declaration that runs PostgreSQL, the broker and the registry as modules. It is
// computed by the same rules that the controller uses, but without a database. The host pulls the images from
// the installer's temporary registry.
func (f containerFoundation) Declaration(_ context.Context, report schema.Report) (schema.Declaration, error) {
	identity, err := host.LoadIdentity(f.Layout.Host())
	if err != nil {
		return schema.Declaration{}, err
	}
	recipient := identity.Public(f.Node)
	seal := func(module, name string, value []byte) (schema.Sealed, error) {
		return pki.Seal(recipient.Sealing, pki.SealInfo(f.Mesh, f.Node, recipient.Fingerprint, module, name, "0"), value)
	}
	input := compose.Input{Node: f.Node, Mesh: compose.Mesh{
		Nodes: []compose.Node{{
			Name: f.Node, Address: f.Address, Platform: report.Agent.Platform, Schema: report.Agent.Schema,
			Capabilities: report.Capabilities, Fingerprint: recipient.Fingerprint,
		}},
		Manifests: map[string]compose.Manifest{},
	}}
	for _, a := range f.assignments() {
		result, err := f.Layout.ReadResult(a.Module)
		if err != nil {
			return schema.Declaration{}, err
		}
		input.Mesh.Manifests[a.Module] = compose.Manifest{Digest: result.Digest, Document: *result.Manifest}
		input.Mesh.Assignments = append(input.Mesh.Assignments, compose.Assignment{Module: a.Module, Node: a.Node, Settings: a.Settings})
	}
	secrets, err := f.foundationSecrets()
	if err != nil {
		return schema.Declaration{}, err
	}
	for _, secret := range secrets {
		sealed, err := seal(secret.Module, "secret."+secret.Name, secret.Value)
		if err != nil {
			return schema.Declaration{}, err
		}
		input.Secrets = append(input.Secrets, compose.Secret{Module: secret.Module, Name: secret.Name, Given: true, Sealed: sealed})
	}
	if err := f.applySafeDefaults(&input, seal); err != nil {
		return schema.Declaration{}, err
	}
	token, err := seal(compose.FoundationModule, schema.ConfigArtifactStore, []byte(f.signRegistryToken("pull")))
	if err != nil {
		return schema.Declaration{}, err
	}
	record, err := f.registryDatabaseRecord(f.bootstrapRegistryURL())
	if err != nil {
		return schema.Declaration{}, err
	}
	input.ArtifactStore = &schema.ArtifactStore{URL: record.URL, CA: record.CA, Fingerprint: record.Fingerprint, Token: &token}
	out, err := compose.Compose(input)
	if err != nil {
		return schema.Declaration{}, err
	}
	return out.Declaration, BlockedError(out.Blocked)
}

func (f containerFoundation) registryDatabaseRecord(url string) (reconcile.Registry, error) {
	fingerprint, err := f.Fingerprint(keys.RegistryServer)
	if err != nil {
		return reconcile.Registry{}, err
	}
	ca, err := f.Keys.RegistryCA()
	return reconcile.Registry{Node: f.Node, URL: url, CA: string(ca), Fingerprint: fingerprint}, err
}

func (f containerFoundation) waitReady(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, ReadyTimeout)
	defer cancel()
	if !f.External.HasDatabase() {
		pool, err := store.WaitOpen(ctx, f.databaseURL("postgres", f.Keys.Superuser, "postgres"))
		if err != nil {
			return fmt.Errorf("wait for PostgreSQL: %w", err)
		}
		pool.Close()
	}
	if _, err := retry.Do(ctx, func() ([]string, error) { return f.BrokerAdmin().Alarms(ctx) }); err != nil {
		return fmt.Errorf("wait for broker: %w", err)
	}
	if f.Layout.HandedOver() {
		return nil // do not wait for the registry: an installed mesh may have moved it to another node
	}
	if err := f.waitForRegistry(ctx); err != nil {
		return fmt.Errorf("wait for registry: %w", err)
	}
	return nil
}

func (f containerFoundation) DatabaseRecords(context.Context) (Records, error) {
	secrets, err := f.foundationSecrets()
	if err != nil {
		return Records{}, err
	}
	registry, err := f.registryDatabaseRecord(f.registryURL())
	return Records{Registry: registry, Assignments: f.assignments(), Secrets: secrets}, err
}
