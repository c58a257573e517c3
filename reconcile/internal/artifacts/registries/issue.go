package registries

import (
	"context"
	"crypto/ed25519"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/schema"
)

// Names of the secrets that issueCredentials sets for the registry module.
const (
	certificateSecret = "certificate"
	keySecret         = "certificate-key"
	tokenSecret       = "token-key"
)

// issueCredentials creates the secrets for a node's registry module: a TLS certificate, its private key, and
// the public key that verifies the mesh's access tokens.
//
// Each registry gets its own CA, so that it can renew its own certificate. Only the registry's node can
// decrypt the CA's private key, so nothing else can impersonate the registry.
//
// After a reissue, both the old and the new certificate are trusted. Nodes therefore keep working until the
// push reaches them.
func (r *Registries) issueCredentials(ctx context.Context, c *extension.Context, tx pgx.Tx, node string) (api.Registry, error) {
	issued, err := r.createRegistryCertificateAndSecrets(ctx, tx, node)
	if err != nil {
		return api.Registry{}, err
	}
	if err := inventory.PutRegistry(ctx, tx, issued); err != nil {
		return api.Registry{}, err
	}
	if err := inventory.InvalidateAll(ctx, c, tx); err != nil {
		return api.Registry{}, err
	}
	return findRegistry(ctx, c, tx, node)
}

// IssueRegistry does what `mesh registry issue` does, in the caller's transaction.
func (r *Registries) IssueRegistry(ctx context.Context, c *extension.Context, tx pgx.Tx, node string) error {
	_, err := r.issueCredentials(ctx, c, tx, node)
	return err
}

func (r *Registries) createRegistryCertificateAndSecrets(ctx context.Context, tx pgx.Tx, node string) (inventory.Registry, error) {
	issued := inventory.Registry{Node: node}
	address, err := r.registryAddress(ctx, tx, node)
	if err != nil {
		return issued, err
	}
	issued.URL = "https://" + address
	authority, err := pki.NewCA("registry of " + node)
	if err != nil {
		return issued, err
	}
	host, _, _ := net.SplitHostPort(address)
	certificate, key, err := authority.Issue(issued.Name(), []string{host})
	if err != nil {
		return issued, err
	}
	ca, _, err := authority.PEM()
	if err == nil {
		key, err = authority.AppendCAKey(key)
	}
	if err != nil {
		return issued, err
	}
	issued.CA = string(ca)
	if issued.Fingerprint, err = pki.FingerprintPEM(certificate); err != nil {
		return issued, err
	}
	if before, err := inventory.RegistryOf(ctx, tx, node); err != nil {
		return issued, err
	} else if before != nil {
		issued.Fingerprint += " " + strings.Fields(before.Fingerprint)[0]
	}
	for name, value := range map[string][]byte{certificateSecret: certificate, keySecret: key} {
		if err := r.config.Secrets.Give(ctx, tx, node, inventory.RegistryModule, name, value); err != nil {
			return issued, err
		}
	}
	return issued, r.giveTokenKey(ctx, tx, node)
}

func (r *Registries) giveTokenKey(ctx context.Context, tx pgx.Tx, node string) error {
	der, err := x509.MarshalPKIXPublicKey(r.config.Key.Public().(ed25519.PublicKey))
	if err != nil {
		return err
	}
	return r.config.Secrets.Give(ctx, tx, node, inventory.RegistryModule, tokenSecret, pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: der}))
}

// ReplaceKeys gives every registry module the configured key for tokens. The one on the first node also gets a new certificate, and
// its old one is no longer trusted. No backup has the private keys of the others.
func (r *Registries) ReplaceKeys(ctx context.Context, tx pgx.Tx, firstNode string) error {
	all, err := inventory.Registries(ctx, tx)
	if err != nil {
		return err
	}
	for _, each := range all {
		switch each.Node {
		case "": // the installer's process
		case firstNode:
			err = r.replaceCertificate(ctx, tx, each.Node)
		default:
			err = r.giveTokenKey(ctx, tx, each.Node)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (r *Registries) replaceCertificate(ctx context.Context, tx pgx.Tx, node string) error {
	issued, err := r.createRegistryCertificateAndSecrets(ctx, tx, node)
	if err != nil {
		return err
	}
	issued.Fingerprint = strings.Fields(issued.Fingerprint)[0]
	return inventory.PutRegistry(ctx, tx, issued)
}

// registryAddress returns the host:port of the registry module on a node.
func (r *Registries) registryAddress(ctx context.Context, tx pgx.Tx, node string) (string, error) {
	var address string
	err := tx.QueryRow(ctx, `SELECT address FROM mesh.nodes WHERE name = $1`, node).Scan(&address)
	if errors.Is(err, pgx.ErrNoRows) {
		return "", api.NoNode(node)
	}
	if err != nil {
		return "", fmt.Errorf("look up network address of node %s: %w", node, err)
	}
	manifests, err := inventory.Manifests(ctx, tx)
	if err != nil {
		return "", err
	}
	for _, provides := range manifests[inventory.RegistryModule].Document.Provides {
		if provides.Name == schema.ConfigArtifactStore {
			return net.JoinHostPort(address, strconv.Itoa(provides.Port)), nil
		}
	}
	return "", &api.Error{
		Code: api.CodeNotFound, Message: "the registry module is not built, or does not provide " + schema.ConfigArtifactStore, Remedy: "mesh build --behind",
	}
}
