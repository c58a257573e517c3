package inventory

import (
	"context"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/schema"
)

// RegistryModule is the module that runs a registry.
const RegistryModule = "registry"

// Registry is the address and TLS trust settings of one of the mesh's artifact registries.
type Registry struct {
	Node        string `json:"node,omitempty"` // node that runs the registry module; empty for the installer's registry
	URL         string `json:"url"`            // https://host:port
	CA          string `json:"ca"`             // PEM certificate of the CA that signed the registry's TLS certificate
	Fingerprint string `json:"fingerprint,omitempty"`
	InUse       bool   `json:"inUse,omitempty"`
	// Shared means that the registry has the same storage as the other shared ones.
	Shared bool `json:"-"`

	peerAddresses, peerFingerprints string // of the other shared registries, separated by spaces
}

// Credential returns what a client needs, apart from a token, to reach the registry or one with the same storage.
func (r Registry) Credential() schema.Credential {
	return schema.Credential{URL: r.URL, CA: r.CA, Fingerprint: strings.TrimSpace(r.Fingerprint + " " + r.peerFingerprints), Addresses: r.peerAddresses}
}

// linkSharedRegistries gives each shared registry the addresses and fingerprints of the others.
func linkSharedRegistries(registries []Registry) {
	for i, r := range registries {
		var addresses, fingerprints []string
		for _, peer := range registries {
			if r.Shared && peer.Shared && peer.Node != r.Node {
				addresses, fingerprints = append(addresses, strings.TrimPrefix(peer.URL, "https://")), append(fingerprints, peer.Fingerprint)
			}
		}
		registries[i].peerAddresses, registries[i].peerFingerprints = strings.Join(addresses, " "), strings.Join(fingerprints, " ")
	}
}

// Name returns the display name, such as "registry@n1" or "foundation".
func (r Registry) Name() string {
	if r.Node == "" {
		return compose.FoundationModule
	}
	return RegistryModule + "@" + r.Node
}

// asArtifactStoreProvider returns the registry's address in the form given to modules that require
// "artifact-store".
func (r Registry) asArtifactStoreProvider() compose.InUse {
	used := compose.InUse{Provision: schema.ConfigArtifactStore, Module: compose.FoundationModule, Node: r.Node}
	if r.Node != "" {
		used.Module = RegistryModule
	}
	if u, err := url.Parse(r.URL); err == nil {
		used.Host = u.Hostname()
		used.Port, _ = strconv.Atoi(u.Port())
	}
	return used
}

// Registries returns all registries, starting with the installer's.
func Registries(ctx context.Context, q Queryer) ([]Registry, error) {
	registries, err := store.Rows(ctx, q, pgx.RowToStructByPos[Registry], "list the mesh's registries",
		`SELECT node, url, ca, fingerprint, in_use, shared FROM mesh.registries ORDER BY node`)
	if err != nil {
		return nil, err
	}
	linkSharedRegistries(registries)
	return registries, nil
}

// RegistryInUse returns the active registry, which declarations point to, or nil if there is none yet.
func RegistryInUse(ctx context.Context, q Queryer) (*Registry, error) {
	registries, err := Registries(ctx, q)
	if err != nil {
		return nil, err
	}
	for _, r := range registries {
		if r.InUse {
			return &r, nil
		}
	}
	return nil, nil
}

// RegistryOf returns the registry that runs on a node, or nil. If node is "", it returns the registry that
// the installer started.
func RegistryOf(ctx context.Context, q Queryer, node string) (*Registry, error) {
	registries, err := Registries(ctx, q)
	if err != nil {
		return nil, err
	}
	for _, r := range registries {
		if r.Node == node {
			return &r, nil
		}
	}
	return nil, nil
}

// PutRegistry creates or updates a registry. The first registry becomes active; after that only [UseRegistry]
// changes the active one.
func PutRegistry(ctx context.Context, tx pgx.Tx, r Registry) error {
	return store.Exec(ctx, tx, "record registry "+r.Name(), `
INSERT INTO mesh.registries (node, url, ca, fingerprint, in_use)
VALUES ($1, $2, $3, $4, NOT EXISTS (SELECT FROM mesh.registries WHERE in_use))
ON CONFLICT (node) DO UPDATE SET url = excluded.url, ca = excluded.ca, fingerprint = excluded.fingerprint,
  issued_at = excluded.issued_at`, r.Node, r.URL, r.CA, r.Fingerprint)
}

// UseRegistry makes the registry on a node the active one.
func UseRegistry(ctx context.Context, tx pgx.Tx, node string) error {
	_, err := tx.Exec(ctx, `UPDATE mesh.registries SET in_use = false WHERE in_use AND node <> $1`, node)
	if err == nil {
		_, err = tx.Exec(ctx, `UPDATE mesh.registries SET in_use = true WHERE node = $1`, node)
	}
	if err != nil {
		return fmt.Errorf("activate registry on node %q: %w", node, err)
	}
	return nil
}

// deleteRegistryRecord deletes the database record of a node's registry. It fails if another node still pulls
// from that registry. It also fails for the active registry, which may hold the only copy of the artifacts.
func deleteRegistryRecord(ctx context.Context, c *extension.Context, tx pgx.Tx, node string) error {
	r, err := RegistryOf(ctx, tx, node)
	if err != nil || r == nil {
		return err
	}
	if r.InUse {
		return &api.Error{
			Code: api.CodeConflict, Message: r.Name() + " is the registry the mesh uses and stores all built artifacts",
			Remedy: "mesh registry move --to another node",
		}
	}
	var users []string
	if c.Declarations != nil {
		if users, err = c.Declarations.NodesUsingRegistry(ctx, tx, r.URL); err != nil {
			return err
		}
	}
	if users = slices.DeleteFunc(users, func(n string) bool { return n == node }); len(users) > 0 {
		return &api.Error{
			Code: api.CodeConflict, Message: fmt.Sprintf("nodes %s still pull images from registry %s", strings.Join(users, ", "), r.Name()),
			Remedy: "run mesh push --behind, and mesh node forget for nodes that are permanently gone",
		}
	}
	return store.Exec(ctx, tx, "delete the record of the registry on node "+node, `DELETE FROM mesh.registries WHERE node = $1`, node)
}
