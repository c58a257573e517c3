package routing

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/network/ingress/control"
	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// A module chooses its own host names, and could choose that of the controller or the registry. Route certificates
// therefore have a root of their own, which no part of Mesh trusts. Ingresses trust each other through another root.
var (
	routeCA      = certificateKey{"ca", "route"}
	peerCA       = certificateKey{"ca", "peer"}
	peerIdentity = certificateKey{"peer", control.PeerName}
)

// certificatesToIssue lists the certificates of the mesh's own CAs that are missing or due for renewal.
func (s *meshState) certificatesToIssue() []certificateKey {
	var due []certificateKey
	if len(s.ingresses) > 0 && !s.now.Before(s.certificates[peerIdentity].renewAt) {
		due = append(due, peerIdentity)
	}
	for _, host := range s.hosts() {
		if c := s.certificateFor(host); c.id == "" || (c.source == api.CertificateFromMesh && !s.now.Before(c.renewAt)) {
			due = append(due, certificateKey{api.CertificateFromMesh, host})
		}
	}
	return due
}

func issueCertificate(ctx context.Context, c *extension.Context, mesh string, key certificateKey) error {
	issuer := routeCA
	if key == peerIdentity {
		issuer = peerCA
	}
	ca, err := loadCA(ctx, c, mesh, issuer)
	if err != nil {
		return err
	}
	chain, privateKey, err := ca.Issue("Mesh "+issuer.name, []string{key.name})
	if err != nil {
		return err
	}
	cert, err := newCertificate(key, chain)
	if err != nil {
		return err
	}
	return c.Transact(ctx, func(tx pgx.Tx) error { return storeCertificate(ctx, c, tx, cert, privateKey) })
}

func loadCA(ctx context.Context, c *extension.Context, mesh string, key certificateKey) (*pki.CA, error) {
	stored, err := ensureCA(ctx, c, mesh, key)
	if err != nil {
		return nil, err
	}
	privateKey, err := c.Secrets.Resolve(ctx, keySecret(stored.id))
	if err != nil {
		return nil, err
	}
	return pki.LoadCA([]byte(stored.chain), privateKey)
}

// ensureCA returns the ID and certificate of a CA, and creates the CA on first use.
func ensureCA(ctx context.Context, c *extension.Context, mesh string, key certificateKey) (ca certificate, err error) {
	err = c.Transact(ctx, func(tx pgx.Tx) error {
		if err := lockCertificate(ctx, tx, key); err != nil {
			return err
		}
		err := tx.QueryRow(ctx, `SELECT id, chain FROM mesh.ingress_certificates WHERE source = $1 AND name = $2`, key.source, key.name).
			Scan(&ca.id, &ca.chain)
		if errors.Is(err, pgx.ErrNoRows) {
			ca, err = createCA(ctx, c, tx, mesh, key)
		}
		return err
	})
	if err != nil {
		return ca, fmt.Errorf("load the %s CA: %w", key.name, err)
	}
	return ca, nil
}

func createCA(ctx context.Context, c *extension.Context, tx pgx.Tx, mesh string, key certificateKey) (certificate, error) {
	ca, err := pki.NewCA(fmt.Sprintf("Mesh %s CA (%.40s)", key.name, mesh))
	if err != nil {
		return certificate{}, err
	}
	chain, privateKey, err := ca.PEM()
	if err != nil {
		return certificate{}, err
	}
	cert, err := newCertificate(key, chain)
	if err != nil {
		return cert, err
	}
	return cert, storeCertificate(ctx, c, tx, cert, privateKey)
}
