package genesis

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"strconv"

	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/host"
	"github.com/mesh-control/mesh/reconcile/inventory"
	"github.com/mesh-control/mesh/schema"
)

// containerFoundation runs the registry, PostgreSQL and the broker as ordinary modules, composed from the
// results of the init build. The controller's first declaration describes them identically, so the hand-over
// does not restart them.
type containerFoundation struct{ *Installer }

// foundationModules are the modules that make up a container foundation.
var foundationModules = []string{"registry", "postgres", "broker"}

// Fixed ports claimed by the foundation modules.
const (
	registryPort         = 5000
	postgresPort         = 5432
	brokerPort           = 5671
	brokerManagementPort = 15671
)

func (in containerFoundation) registryURL() string {
	return fmt.Sprintf("https://%s:%d", in.Address, registryPort)
}

func (in containerFoundation) brokerAdmin() bus.Admin {
	fingerprint, _ := in.fingerprint(brokerServer) // the keys phase already created the certificate
	return bus.Admin{
		URL:  fmt.Sprintf("https://%s:%d", in.Address, brokerManagementPort),
		User: "admin", Password: in.keys.brokerAdmin, Fingerprints: []string{fingerprint},
	}
}

// assignments returns the assignments of the foundation modules to this node.
func (in containerFoundation) assignments() []api.Assignment {
	var all []api.Assignment
	for _, module := range foundationModules {
		all = append(all, api.Assignment{Module: module, Node: in.Node})
	}
	return all
}

// foundationSecrets returns the secrets that the installer supplies to the foundation modules.
func (in containerFoundation) foundationSecrets() ([]reconcile.GivenSecret, error) {
	l := in.layout()
	registryCertificate, registryKey, err := in.keys.ensureCertificate(l, registryServer, in.listenIPs()...)
	if err != nil {
		return nil, err
	}
	brokerCertificate, brokerKey, err := in.keys.ensureCertificate(l, brokerServer, in.listenIPs()...)
	if err != nil {
		return nil, err
	}
	tokenKey, err := publicPEM(in.keys.registry)
	return []reconcile.GivenSecret{
		{Module: "registry", Name: "certificate", Value: registryCertificate},
		{Module: "registry", Name: "certificate-key", Value: registryKey},
		{Module: "registry", Name: "token-key", Value: tokenKey},
		{Module: "postgres", Name: "superuser", Value: []byte(in.keys.superuser)},
		{Module: "broker", Name: "certificate", Value: brokerCertificate},
		{Module: "broker", Name: "certificate-key", Value: brokerKey},
		{Module: "broker", Name: "admin", Value: []byte("RABBITMQ_DEFAULT_PASS=" + in.keys.brokerAdmin + "\n")},
	}, err
}

// declaration composes the foundation modules without a database, by the same rules as any other declaration.
// The host pulls their images from the bootstrap registry.
func (in containerFoundation) declaration(_ context.Context, report schema.Report) (schema.Declaration, error) {
	identity, err := host.LoadIdentity(in.hostLayout())
	if err != nil {
		return schema.Declaration{}, err
	}
	recipient := identity.Public(in.Node)
	seal := func(module, name string, value []byte) (schema.Sealed, error) {
		return pki.Seal(recipient.Sealing, pki.SealInfo(in.Mesh, in.Node, recipient.Fingerprint, module, name, "0"), value)
	}
	input := compose.Input{Node: in.Node, Mesh: compose.Mesh{
		Nodes: []compose.Node{{
			Name: in.Node, Address: in.Address, Platform: report.Agent.Platform, Schema: report.Agent.Schema,
			Capabilities: report.Capabilities, Fingerprint: recipient.Fingerprint,
		}},
		Manifests: map[string]compose.Manifest{},
	}}
	for _, module := range foundationModules {
		result, err := in.readResult(module)
		if err != nil {
			return schema.Declaration{}, err
		}
		input.Mesh.Manifests[module] = compose.Manifest{Digest: result.Digest, Document: *result.Manifest}
		input.Mesh.Assignments = append(input.Mesh.Assignments, compose.Assignment{Module: module, Node: in.Node})
	}
	secrets, err := in.foundationSecrets()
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
	token, err := seal(compose.FoundationModule, schema.ConfigArtifactStore, []byte(in.registryToken("pull")))
	if err != nil {
		return schema.Declaration{}, err
	}
	record, err := in.registryRecord(in.bootstrapRegistryURL())
	if err != nil {
		return schema.Declaration{}, err
	}
	input.ArtifactStore = &schema.ArtifactStore{URL: record.URL, CA: record.CA, Fingerprint: record.Fingerprint, Token: &token}
	out, err := compose.Compose(input)
	if err != nil {
		return schema.Declaration{}, err
	}
	return out.Declaration, blockedError(out.Blocked)
}

// blockedError returns an error that lists the blocked modules, or nil if there are none.
func blockedError(blocked []api.Blocked) error {
	var errs []error
	for _, b := range blocked {
		errs = append(errs, fmt.Errorf("module %s: %s", b.Module, b.Message))
	}
	return errors.Join(errs...)
}

func (in containerFoundation) registryRecord(url string) (inventory.Registry, error) {
	fingerprint, err := in.fingerprint(registryServer)
	if err != nil {
		return inventory.Registry{}, err
	}
	ca, err := in.keys.registryCA(in.layout())
	return inventory.Registry{Node: in.Node, URL: url, CA: string(ca), Fingerprint: fingerprint}, err
}

func (in containerFoundation) waitReady(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, readyTimeout)
	defer cancel()
	pool, err := store.WaitOpen(ctx, in.databaseURL("postgres", in.keys.superuser, "postgres"))
	if err != nil {
		return fmt.Errorf("wait for PostgreSQL: %w", err)
	}
	pool.Close()
	if _, err := retry(ctx, func() ([]string, error) { return in.brokerAdmin().Alarms(ctx) }); err != nil {
		return fmt.Errorf("wait for broker: %w", err)
	}
	if exists(in.handOverFile()) {
		return nil // the registry may have moved since the hand-over
	}
	if err := in.waitRegistry(ctx); err != nil {
		return fmt.Errorf("wait for registry: %w", err)
	}
	return nil
}

func (in containerFoundation) databaseRecords(context.Context) (foundationRecords, error) {
	secrets, err := in.foundationSecrets()
	if err != nil {
		return foundationRecords{}, err
	}
	registry, err := in.registryRecord(in.registryURL())
	return foundationRecords{registry: registry, assignments: in.assignments(), secrets: secrets}, err
}

// databaseURL returns a connection URL for the foundation's PostgreSQL. TLS is optional with a container
// foundation, because the postgres module enables it only when configured to.
func (in *Installer) databaseURL(user, password, database string) string {
	mode := "require"
	if in.Foundation == FoundationContainers {
		mode = "prefer"
	}
	return (&url.URL{
		Scheme: "postgres", User: url.UserPassword(user, password), Path: "/" + database,
		Host: in.Address + ":" + strconv.Itoa(in.ports.Postgres), RawQuery: "sslmode=" + mode,
	}).String()
}
