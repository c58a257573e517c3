package builds

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/url"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/schema"
)

// sealBuildAccess encrypts the access data for a repository's builds: registry logins, mirrors, build secrets,
// variables and node addresses. It returns one encrypted copy per builder, or nil if there is no such data. The copies
// are recreated for every build job, so newly added builders are included.
func (b *Builds) sealBuildAccess(ctx context.Context, q inventory.Queryer, job schema.Job, module *schema.Module) (map[string]schema.Sealed, error) {
	access, err := b.loadRegistryLoginsAndMirrors(ctx, q)
	if err != nil {
		return nil, err
	}
	if job.Promote == nil { // a promotion runs no build step
		if access.Secrets, err = b.decryptBuildSecrets(ctx, q, secretOwner(job)); err != nil {
			return nil, err
		}
		if access.Variables, err = b.variablesForJob(ctx, q, job, module); err != nil {
			return nil, err
		}
	}
	if access.ConfigNames, err = configNamesForJob(ctx, q, job, module); err != nil {
		return nil, err
	}
	// List the nodes' addresses, so that builders can stop builds from connecting to them. A builder always
	// blocks its own machine, so a node is listed only if a builder is assigned to some other node.
	err = q.QueryRow(ctx, `
SELECT array_agg(DISTINCT n.address) FROM mesh.nodes n
WHERE n.address <> '' AND EXISTS (SELECT FROM mesh.assignments a WHERE a.module = $1 AND a.node <> n.name)`, builderModule).Scan(&access.Nodes)
	if err != nil {
		return nil, fmt.Errorf("list node addresses that builds must not connect to: %w", err)
	}
	network, err := inventory.PrivateRange(ctx, q)
	if err != nil {
		return nil, err
	}
	if network.String() != schema.DefaultPrivateRange { // builders always block the default range
		access.Nodes = append(access.Nodes, network.String())
	}
	mesh, err := inventory.Addresses(ctx, q)
	if err != nil {
		return nil, err
	}
	for _, node := range mesh.Nodes {
		if net.ParseIP(node.PublicAddress) != nil {
			access.Nodes = append(access.Nodes, node.PublicAddress)
		}
	}
	if len(access.Registries)+len(access.Mirrors)+len(access.Secrets)+len(access.Variables)+len(access.ConfigNames)+len(access.Nodes) == 0 {
		return nil, nil
	}
	return sealForEachBuilder(ctx, q, pki.BuildAccess, job.Repository, func(builder string) ([]byte, error) {
		own := access
		own.Servers = gitServerAddresses(job.Repository, mesh.From(builder).Server)
		return json.Marshal(own)
	})
}

// gitServerAddresses returns [schema.BuildAccess.Servers] for a repository. translate returns the address at which a builder
// reaches a server.
func gitServerAddresses(repository string, translate func(server string) string) map[string]string {
	// Plain HTTP must not leave the private network.
	if u, err := url.Parse(repository); err == nil && u.Scheme != "http" && translate(u.Host) != u.Host {
		return map[string]string{u.Host: translate(u.Host)}
	}
	return nil
}

// sealToBuilders encrypts a repository's secret for each builder. The result is keyed by the builder's name.
func sealToBuilders(ctx context.Context, q inventory.Queryer, purpose, repository string, plaintext []byte) (map[string]schema.Sealed, error) {
	return sealForEachBuilder(ctx, q, purpose, repository, func(string) ([]byte, error) { return plaintext, nil })
}

func sealForEachBuilder(
	ctx context.Context, q inventory.Queryer, purpose, repository string, secretFor func(builder string) ([]byte, error),
) (map[string]schema.Sealed, error) {
	rows, err := q.Query(ctx, `SELECT node, public_key FROM mesh.builders WHERE public_key IS NOT NULL`)
	if err != nil {
		return nil, fmt.Errorf("list the builders' public keys: %w", err)
	}
	sealed := map[string]schema.Sealed{}
	var node string
	var key []byte
	_, err = pgx.ForEachRow(rows, []any{&node, &key}, func() error {
		plaintext, err := secretFor(node)
		if err == nil {
			sealed[node], err = pki.SealRepository(key, purpose, repository, 1, plaintext)
		}
		return err
	})
	return sealed, err
}
